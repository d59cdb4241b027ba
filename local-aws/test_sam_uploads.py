"""What SAM builds and uploads in a clone that has an operator's secret.

Run this with SAM's Python. A server on loopback plays S3.
"""

import http.server
import io
import pathlib
import shutil
import subprocess
import sys
import tempfile
import threading
import tomllib
import unittest
import zipfile

import local

SECRET = "operator.newsroom.json"


class Bucket(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self, status):
        self.send_response(status)
        self.send_header("content-length", "0")
        self.end_headers()

    def do_HEAD(self):
        self.respond(404)

    def do_PUT(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        self.server.files.update(zipfile.ZipFile(io.BytesIO(body)).namelist())
        self.respond(200)

    def log_message(self, *_):
        pass


class Uploads(unittest.TestCase):
    def setUp(self):
        self.clone = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ("template.yaml", "samconfig.toml", "Makefile", "Cargo.toml", "Cargo.lock"):
            shutil.copy(local.ROOT / name, self.clone)
        for name in ("functions", "packaging/sources", "docs", ".cargo"):
            shutil.copytree(local.ROOT / name, self.clone / name, symlinks=True)
        (self.clone / "crates").mkdir()
        (self.clone / SECRET).write_text("{}")
        self.s3 = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Bucket))
        self.s3.files = set()
        threading.Thread(target=self.s3.serve_forever, daemon=True).start()
        self.addCleanup(self.s3.shutdown)
        self.env = local.env(f"http://127.0.0.1:{self.s3.server_port}")

    def run_in_clone(self, *words, fails):
        done = subprocess.run(
            words, cwd=self.clone, env=self.env, input="", capture_output=True, text=True
        )
        self.assertEqual(bool(done.returncode), fails, done.stderr)
        return done.stderr

    def sam(self, line, fails=False):
        return self.run_in_clone(local.HOME / "venv-sam/bin/sam", *line.split(), fails=fails)

    def test_nothing_is_uploaded_without_a_build(self):
        sections = tomllib.loads((self.clone / "samconfig.toml").read_text()).keys() - {"version"}
        for section in sections:
            for command in ("deploy", "package --s3-bucket code"):
                said = self.sam(f"{command} --config-env {section}", fails=True)
                self.assertIn(".aws-sam/build/template.yaml", said)
        self.assertEqual(self.s3.files, set())

    def test_the_source_template_uploads_no_secret(self):
        self.sam("package --s3-bucket code --template-file template.yaml")
        self.assertIn("functions/build", self.s3.files)
        self.assertNotIn(SECRET, self.s3.files)

    def test_a_cached_build_follows_the_sources_and_is_uploaded(self):
        sources = ["crates/code", "Cargo.lock", "docs/errors/rate.exceeded.md", "crates/code"]
        rule = f'build-%Function:\n\tcat {" ".join(sources)} > "$(ARTIFACTS_DIR)/bootstrap"\n'
        (self.clone / "Makefile").write_text(rule)
        for number, changed in enumerate(sources):
            (self.clone / changed).write_text(f"change {number}")
            self.sam("build --cached")
            program = self.clone / ".aws-sam/build/PublishFunction/bootstrap"
            self.assertIn(f"change {number}", program.read_text())
        self.sam("package --s3-bucket code")
        self.assertEqual(self.s3.files, {"bootstrap"})

    def test_a_failed_build_says_what_to_install(self):
        self.env = {"PATH": str(self.clone)}
        cargo = self.clone / "cargo"
        for script, advice in [
            (None, "rustup.rs"),
            ('[ "$1" != lambda ]', "pip install -r deploy/requirements-build.txt"),
            ('[ "$2" != build ]', "its reason is above"),
        ]:
            if script:
                cargo.write_text(f"#!/bin/sh\n{script}\n")
                cargo.chmod(0o755)
            build = (sys.executable, "functions/build", "PublishFunction", ".")
            said = self.run_in_clone(*build, fails=True)
            self.assertIn(advice, said)
            self.assertNotIn("Traceback", said)


if __name__ == "__main__":
    unittest.main()
