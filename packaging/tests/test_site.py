"""The site has no broken link and loads nothing from other hosts; its first page works."""

import os
import re
import shlex
from html.parser import HTMLParser
from urllib.parse import unquote, urlsplit

import pytest
from support import PROGRAM, ROOT, blocks, one, run, running, wait_for_bus

# The sections of the first page, and what their commands print.
PROMISED = {
    "Publish a message": "valid .*accepted ",
    "Receive a message": "story.context.*story.context.*no template.*link.committed",
    "Operate a bus": "healthy.*3 to create.*3 created.*3 unchanged.*rundown",
}


class Page(HTMLParser):
    def __init__(self, file):
        super().__init__()
        self.ids, self.links = {""}, []
        self.feed(file.read_text())

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.ids.add(value)
            elif name in ("href", "src") and tag != "base":
                self.links.append((tag, value))


def test_site(tmp_path):
    run(ROOT / "site/build.py", tmp_path)
    pages = {file: Page(file) for file in tmp_path.rglob("*.html")}
    faults = []
    for file, page in pages.items():
        for tag, link in page.links:
            url = urlsplit(link)
            target = (file.parent / unquote(url.path)).resolve() if url.path else file
            if url.netloc:
                fine = tag == "a"
            elif target in pages:
                fine = unquote(url.fragment) in pages[target].ids
            else:
                fine = target.is_file()
            if not fine:
                faults.append(f"{file.relative_to(tmp_path)}: {link}")
    assert not faults, "\n".join(faults)
    for style in tmp_path.rglob("*.css"):
        assert not re.search(r"(url\(|@import )['\"]?(https?:)?//", style.read_text()), style
    assert '<pre class="mermaid"' in (tmp_path / "sender.html").read_text()
    index = one(tmp_path, "searchindex*.js").read_text()
    assert "errors/message_id.reused.html" in index and "api/pull.html" in index


def test_every_command_of_the_first_page_is_run():
    # The first installs (test_install.py), the second starts the bus.
    sections = [block for heading in PROMISED for block in blocks("start.md", "sh", heading)]
    assert blocks("start.md", r"\w+")[2:] == sections


@pytest.mark.parametrize("heading", PROMISED)
def test_first_page(heading, tmp_path):
    here = {
        "cwd": tmp_path,
        "env": {**os.environ, "PATH": f"{PROGRAM.parent}:{os.environ['PATH']}"},
    }
    with running(*shlex.split(blocks("start.md", "sh")[1]), **here):
        wait_for_bus("storybus", **here)
        script = "".join(blocks("start.md", "sh", heading))
        printed = run("bash", "-euo", "pipefail", "-c", script, **here)
    assert re.search(PROMISED[heading], printed, re.S), printed
