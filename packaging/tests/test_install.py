"""Every way to install the program ends with a bus that works outside the checkout."""

import configparser
import contextlib
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import tarfile
import tempfile
import urllib.request
from pathlib import Path

from support import (
    PROFILE,
    PROGRAM,
    ROOT,
    SAME_BUILD,
    TOOLS,
    blocks,
    main_job,
    one,
    program_restored,
    run,
    running,
    wait_for_bus,
)

UNIT = Path("/lib/systemd/system/storybus.service")
STATE = Path("/var/lib/storybus")
NOBODY = 65534


def test_cargo_install_from_the_checkout(tmp_path):
    command = shlex.split(blocks("start.md", "sh")[0])
    with program_restored():
        run(*command, *SAME_BUILD, "--root", tmp_path / "root", cwd=ROOT)
    main_job(tmp_path / "root/bin/storybus", cwd=tempfile.mkdtemp(dir=tmp_path))


def test_cargo_install_from_git(tmp_path):
    # Our own crates are compiled again, which is quick only without optimisation.
    crates = [f"storybus-{crate.name}" for crate in (ROOT / "crates").iterdir()]
    # Cargo never looks for changes in its git checkouts, so it would reuse the build of an earlier
    # commit. A setting that derives from the commit gives each one separate artifacts.
    units = 256 + int(run("git", "rev-parse", "HEAD", cwd=ROOT)[:6], 16)
    quick = [
        f"--config=profile.{PROFILE}.package.{crate}.{setting}"
        for crate in crates
        for setting in ("opt-level=0", f"codegen-units={units}")
    ]
    with program_restored():
        run(
            *("cargo", "install", "--git", ROOT.as_uri(), "storybus-cli", "--locked"),
            *("--no-default-features", *SAME_BUILD, *quick, "--root", tmp_path / "root"),
            cwd=ROOT,
            env={**os.environ, "CARGO_NET_GIT_FETCH_WITH_CLI": "true"},
        )
    main_job(tmp_path / "root/bin/storybus", cwd=tempfile.mkdtemp(dir=tmp_path))


def test_archive(dynamic_packages, tmp_path):
    assert ".tar.gz: OK" in run("sha256sum", "--check", "SHA256SUMS", cwd=dynamic_packages)
    run("tar", "-xf", one(dynamic_packages, "*.tar.gz"), "--strip-components=1", "-C", tmp_path)
    assert ".symtab" not in run("readelf", "--sections", tmp_path / "bin/storybus")
    share = tmp_path / "share"
    assert "or by its name" in (share / "man/man1/storybus-redrive.1").read_text()
    assert not list(share.glob("man/man1/*help*"))
    assert (share / "zsh/site-functions/_storybus").read_text().startswith("#compdef")
    for page in (share / "doc/storybus").rglob("*.md"):
        text = re.sub(r"(?ms)^ *```.*?^ *```", "", page.read_text())
        for target in re.findall(r"]\((?![a-z]+:)([^)\s#]+)", text):
            assert (page.parent / target).exists(), f"{page.name}: {target}"
    assert "](docs/start.md)" in (share / "doc/storybus/README.md").read_text()
    licenses = (share / "doc/storybus/THIRD-PARTY-LICENSES").read_text()
    assert "Tokio Contributors" in licenses and "aws-sdk" not in licenses
    main_job(tmp_path / "bin/storybus", cwd=tempfile.mkdtemp(dir=tmp_path))


@contextlib.contextmanager
def service(notify_socket):
    """Runs the installed unit's command as systemd would, and waits for its notifications."""
    unit = configparser.ConfigParser(interpolation=None)
    unit.read(UNIT)
    unit = unit["Service"]
    assert (unit["Type"], unit["StateDirectory"]) == ("notify", STATE.name)
    assert run("getent", "passwd", unit["User"])
    settings = f"{unit['Environment']}; . {unit['EnvironmentFile'].lstrip('-')}"
    script = f"set -a; {settings}; exec {unit['ExecStart']}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(notify_socket.replace("@", "\0"))
        manager.settimeout(60)
        if not notify_socket.startswith("@"):
            os.chown(notify_socket, NOBODY, NOBODY)
        user = {"user": NOBODY, "group": NOBODY, "extra_groups": []}
        with running("sh", "-c", script, env={"NOTIFY_SOCKET": notify_socket}, cwd="/", **user):
            assert manager.recv(1000).startswith(b"READY=1\n")
            yield
        assert manager.recv(1000) == b"STOPPING=1"


def test_deb_installs_starts_and_upgrades_without_losing_a_message(packages, dynamic_packages):
    for taken in [UNIT, STATE, "/etc/default/storybus", "/run/systemd/system"]:
        assert not os.path.lexists(taken), (
            f"{taken} exists: run this test in a container, or remove what a killed run has left"
        )

    def command(*words, **options):
        env = {"STORYBUS_CREDENTIALS": str(STATE / "credentials.json")}
        return run("/usr/bin/storybus", *words, env=env, cwd="/", **options)

    def publish():
        message = command("example", "story.context")
        assert command("publish", "-", input=message).startswith("accepted")
        return message

    def apt(*words):
        run("apt-get", "-qq", "-oDPkg::Lock::Timeout=300", "--no-install-recommends", *words)

    enabled = Path("/etc/systemd/system/multi-user.target.wants") / UNIT.name
    with tempfile.TemporaryDirectory() as private:
        try:
            apt("install", one(packages, "*.deb"))
            verified = subprocess.run(
                ["systemd-analyze", "verify", "--man=no", UNIT], capture_output=True
            )
            assert verified.returncode == 0 and b"storybus" not in verified.stderr
            assert enabled.exists()
            # The state directory may be a link.
            os.chown(private, NOBODY, NOBODY)
            STATE.symlink_to(private)
            with open("/etc/default/storybus", "a") as settings:
                settings.write(
                    'STORYBUS_ADDR=localhost:0\nSTORYBUS_FLAGS="$STORYBUS_FLAGS --demo"\n'
                )
            with service(f"@{Path(private).name}"):
                sent = [publish() for _ in range(3)]
                apt("install", one(dynamic_packages, "*.deb"))
                sent.append(publish())
            assert run("dpkg-query", "--show", "storybus").endswith("-2\n")
            with service(f"{private}/notify"):
                assert command("publish", "-", input=sent[0]).startswith("duplicate")
                received = command("pull", "--json").splitlines()
            assert [json.loads(line)["envelope"] for line in received] == list(
                map(json.loads, sent)
            )
        finally:
            try:
                apt("purge", "storybus")
                kept = (STATE / "bus.db").exists()
            finally:
                STATE.unlink(missing_ok=True)
    assert kept and not os.path.lexists(enabled)


def test_image_and_compose_file(packages, tmp_path):
    """Runs the image's files with its user and environment, which needs no container engine."""
    tmp_path.chmod(0o755)
    with tarfile.open(one(packages, "*image*.tar")) as image:
        (manifest,) = json.load(image.extractfile("manifest.json"))
        config = json.load(image.extractfile(manifest["Config"]))["config"]
        for layer in manifest["Layers"]:
            unpack = ["tar", "--extract", "--numeric-owner", "--directory", tmp_path]
            subprocess.run(unpack, input=image.extractfile(layer).read(), check=True)
    user, group = map(int, config["User"].split(":"))
    assert user and group and not (tmp_path / "lib").exists()
    # Every container engine provides these devices.
    (tmp_path / "dev").mkdir(exist_ok=True)
    for name in ["dev/random", "dev/urandom"]:
        device = os.stat(f"/{name}")
        os.mknod(tmp_path / name, device.st_mode, device.st_rdev)

    def enter():
        os.chroot(tmp_path)
        os.chdir(config["WorkingDir"])
        os.setgroups([])
        os.setgid(group)
        os.setuid(user)

    (program,) = config["Entrypoint"]
    env = dict(pair.split("=", 1) for pair in config["Env"]) | {"STORYBUS_ADDR": "localhost:0"}
    inside = {"env": env, "preexec_fn": enter}
    main_job(program, **inside)
    shutil.rmtree(tmp_path / "data/storybus-data")

    compose = one(TOOLS, "conda/bin/docker-compose")
    file = ROOT / "packaging/container/compose.yaml"
    wanted = json.loads(run(compose, "-f", file, "config", "--format=json"))["services"]["storybus"]
    assert [wanted["image"]] == manifest["RepoTags"]
    (mount,) = [volume for volume in wanted["volumes"] if volume["type"] == "bind"]
    shutil.copy(mount["source"], f"{tmp_path}{mount['target']}")
    env |= wanted["environment"]
    with running(program, *config["Cmd"], **inside):
        wait_for_bus(program, **inside)
        url = json.loads((tmp_path / "data/storybus-data/credentials.json").read_text())["base_url"]
        env["STORYBUS_ADDR"] = url.split("/")[2].removeprefix("127.0.0.1")
        assert "healthy" in run(*config["Healthcheck"]["Test"][1:], **inside)
        assert "rundown" in run("storybus", "status", **inside)
        manifest = (ROOT / "packaging/container/statefulset.yaml").read_text()
        (probe,) = re.findall(r"httpGet: {path: ([^,]+),", manifest)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        assert direct.open(url.removesuffix("/v1/") + probe, timeout=60).status == 200
        (flags,) = re.findall(r"`(--url [^`]+)`", (ROOT / "docs/install.md").read_text())
        flags = flags.replace("http://127.0.0.1:8787", url).split()
        assert "rundown" in run("storybus", "status", *flags, **inside)
        secret = {"STORYBUS_CLIENT_SECRET": "rundown-secret"}
        assert run(PROGRAM, "pull", "--url", url, "--client-id=c-rundown", env=secret) == ""


def test_release_workflow():
    assert run("actionlint", *(ROOT / ".github/workflows").glob("*.yml")) == ""
