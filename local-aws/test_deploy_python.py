"""Which Python the scripts of deploy/ choose for SAM CLI. Nothing is downloaded."""

import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parent.parent
# The first process believes that it is another Python. The one that it starts only names itself.
SCRIPT = """
import sys, sysconfig
if "--started" in sys.argv:
    sys.exit(f"started {sys.prefix} {sysconfig.get_python_version()}")
sysconfig.get_python_version = lambda: sys.argv[1]
sys.argv.append("--started")
from deployment import tools
tools.provide(tools.SAM)
"""


class ChoiceOfPython(unittest.TestCase):
    def setUp(self):
        self.home = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        shutil.copytree(ROOT / "deploy", self.home / "deploy")
        (self.home / "deploy/script").write_text(SCRIPT)
        (self.home / "bin").mkdir()
        self.venv = self.home / ".deploy/venv"

    def start(self, version):
        command = [sys.executable, self.home / "deploy/script", version]
        variables = {"PATH": str(self.home / "bin")}
        return subprocess.run(command, env=variables, capture_output=True, text=True).stderr

    def test_a_newer_python_names_the_one_to_install(self):
        self.assertIn("SAM CLI needs Python 3.14, and this is 3.15: install it", self.start("3.15"))

    def test_a_newer_python_replaces_the_environment_of_an_older_one(self):
        (self.home / "bin/python3.14").symlink_to(sys.executable)
        (self.venv / "bin").mkdir(parents=True)
        (self.venv / "bin/python").symlink_to(shutil.which("false"))
        (self.venv / "bin/pip").write_text(f"#!{self.venv}/bin/python")
        self.assertEqual(self.start("3.15"), f"started {self.venv} 3.14\n")

    def test_the_right_python_needs_no_second_name(self):
        self.assertEqual(self.start("3.14"), f"started {self.venv} 3.14\n")


if __name__ == "__main__":
    unittest.main()
