"""tools/install empties its directory, so it must refuse one that has other files."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

INSTALL = Path(__file__).with_name("install")


class Guard(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.requirements = self.folder / "requirements.txt"
        self.requirements.write_text("# nothing to download\n")
        self.target = self.folder / "target"
        self.target.mkdir()

    def install(self):
        command = [sys.executable, INSTALL, self.requirements, self.target]
        return subprocess.run(command, capture_output=True, text=True)

    def test_a_directory_with_other_files_keeps_them(self):
        for name in ("thesis.txt", ".git"):
            with self.subTest(name):
                (self.target / name).write_text("mine")
                self.assertIn("is no virtual environment", self.install().stderr)
                self.assertEqual((self.target / name).read_text(), "mine")
                (self.target / name).unlink()

    def test_an_earlier_environment_is_replaced(self):
        (self.target / "pyvenv.cfg").touch()
        (self.target / "stale").touch()
        done = self.install()
        self.assertEqual(done.stdout.strip(), str(self.target), done.stderr)
        self.assertTrue((self.target / "bin/pip").exists())
        self.assertFalse((self.target / "stale").exists())


if __name__ == "__main__":
    unittest.main()
