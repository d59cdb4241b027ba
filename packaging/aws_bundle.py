"""The bundle for AWS: the built functions, and templates that name them."""

import hashlib
import re
import shutil
import sys
import zipfile
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# By the machine in the header of an ELF file: Lambda's name, and Rust's.
ARCHITECTURES = {183: ("arm64", "aarch64"), 62: ("x86_64", "x86_64")}
# A function of the template, from its name to the line after which its properties begin.
FUNCTION = re.compile(
    r"^(  (\w+Function):\n(?:    .*\n)*?)    Metadata: \{BuildMethod.*\n    Properties:\n", re.M
)
MODULE_PARAMETERS = """Parameters:
  Prefix:
    Type: String
    AllowedPattern: "[A-Za-z][A-Za-z0-9-]{0,39}"
    Description: What all names begin with. A change replaces the bus with an empty one.
  CodeBucket:
    Type: String
    Description: An S3 bucket in the stack's region that has the bundle's directory functions.
"""


def replace_once(text: str, old: str, new: str) -> str:
    if text.count(old) != 1:
        sys.exit(f"template.yaml must have exactly one {old!r}: update packaging/aws_bundle.py")
    return text.replace(old, new)


class Bundle:
    """The functions of a `sam build`."""

    def __init__(self, build: Path) -> None:
        self.source = (ROOT / "template.yaml").read_text("utf-8")
        names = [match[2] for match in FUNCTION.finditer(self.source)]
        self.programs = {name: build / name / "bootstrap" for name in names}
        if missing := [name for name, program in self.programs.items() if not program.is_file()]:
            sys.exit(f"{build} lacks {', '.join(missing)}: give the directory of `sam build`")
        machines = {self.machine(program) for program in self.programs.values()}
        if len(machines) != 1 or not machines <= ARCHITECTURES.keys():
            sys.exit(f"{build} has no build for one architecture of Lambda: run `sam build` again")
        self.architecture, cpu = ARCHITECTURES[machines.pop()]
        self.target = f"{cpu}-unknown-linux-gnu"

    @staticmethod
    def machine(program: Path) -> int:
        with program.open("rb") as file:
            return int.from_bytes(file.read(20)[18:], "little")

    def write(self, folder: Path) -> None:
        """Writes the functions, both templates, SAM's settings, the scripts and what they need."""
        zips = {name: self.zip(name, folder) for name in self.programs}
        (folder / "template.yaml").write_text(self.template(zips.__getitem__), "utf-8")
        # Terraform and CDK upload no code for a template, and CDK chooses a nested stack's name.
        module = self.template(lambda name: f"{{Bucket: !Ref CodeBucket, Key: {zips[name]}}}")
        module = replace_once(module, "\nParameters:\n", f"\n{MODULE_PARAMETERS}")
        (folder / "module.yaml").write_text(module.replace("AWS::StackName", "Prefix"), "utf-8")
        # A bundle needs no build: its own template names the packages.
        settings = (ROOT / "samconfig.toml").read_text("utf-8").replace(".aws-sam/build/", "")
        (folder / "samconfig.toml").write_text(settings, "utf-8")
        shutil.copy(ROOT / "deploy/requirements-sam.txt", folder)
        no_caches = shutil.ignore_patterns("__pycache__")
        for package in ("deploy/deployment", "deploy/rehearsal", "clients/python/src"):
            shutil.copytree(ROOT / package, folder / package, ignore=no_caches)
        # The rehearsal installs this library into a function.
        for file in ("pyproject.toml", "README.md", "LICENSE"):
            shutil.copy(ROOT / "clients/python" / file, folder / "clients/python")
        for script in ("up", "rehearse", "logs", "stage", "stage.yaml"):
            shutil.copy(ROOT / "deploy" / script, folder / "deploy")
        shutil.copytree(ROOT / "packaging/aws", folder / "examples")

    def zip(self, function: str, folder: Path) -> str:
        """Zips a program once. Its name has its hash: CloudFormation updates only for a new key."""
        program = self.programs[function].read_bytes()
        own = function.removesuffix("Function").lower()
        own = own if (ROOT / "functions" / own).is_dir() else "support"
        name = f"functions/{own}-{hashlib.sha256(program).hexdigest()[:16]}.zip"
        if not (folder / name).exists():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            entry = zipfile.ZipInfo("bootstrap")
            entry.external_attr = 0o100755 << 16
            with zipfile.ZipFile(folder / name, "w") as archive:
                archive.writestr(entry, program, zipfile.ZIP_DEFLATED, 3)
        return name

    def template(self, code: Callable[[str], str]) -> str:
        """The template with built code. It refuses a stack of the other architecture at once."""
        text = FUNCTION.sub(
            lambda match: f"{match[1]}    Properties:\n      CodeUri: {code(match[2])}\n",
            replace_once(self.source, "    CodeUri: packaging/sources\n", ""),
        )
        return replace_once(
            text,
            "Default: arm64\n    AllowedValues: [arm64, x86_64]",
            f"Default: {self.architecture}\n    AllowedValues: [{self.architecture}]",
        )
