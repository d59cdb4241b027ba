"""The rehearsal finds in a bundle what it takes from a clone.

Run this with SAM's Python. It needs no stack and no built functions, but pip must reach its index.
"""

import pathlib
import subprocess
import sys
import tempfile
import unittest
import zipfile

import local

sys.path.insert(0, str(local.ROOT / "packaging"))
import aws_bundle

# The header of an ELF file for x86-64.
STAND_IN = bytes(18) + (62).to_bytes(2, "little")
UPLOAD = """
import pathlib, subprocess
from unittest import mock
from deployment.tools import IS_BUNDLE
from rehearsal import assumptions, handler, latency, stages, steps

assert IS_BUNDLE
sandbox = mock.Mock(directory=pathlib.Path.cwd())
sandbox.run = lambda *words: subprocess.run(words, capture_output=True, text=True)
handler.upload_function(sandbox)
pathlib.Path("uploaded.zip").write_bytes(sandbox.aws().put_object.call_args.kwargs["Body"])
"""


class BundledRehearsal(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def python(self, code, path):
        code = f"import sys; sys.path.insert(0, {str(self.folder / path)!r})\n{code}"
        done = subprocess.run(
            [sys.executable, "-I", "-c", code], cwd=self.folder, capture_output=True, text=True
        )
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_it_packages_the_function_of_a_vendor(self):
        for function in aws_bundle.FUNCTION.finditer((local.ROOT / "template.yaml").read_text()):
            (built := self.folder / "build" / function[2]).mkdir(parents=True)
            (built / "bootstrap").write_bytes(STAND_IN)
        aws_bundle.Bundle(self.folder / "build").write(self.folder / "bundle")
        self.python(UPLOAD, "bundle/deploy")
        with zipfile.ZipFile(self.folder / "uploaded.zip") as package:
            package.extractall(self.folder / "function")
        without_aws = "import boto3; boto3.client = lambda _: None\n"
        self.python(f"{without_aws}import app; assert callable(app.handler)", "function")


if __name__ == "__main__":
    unittest.main()
