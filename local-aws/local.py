"""What local-aws/up and local-aws/down share: where the local stack lies, its tools, its first clients."""

import contextlib
import fcntl
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent
HOME = pathlib.Path(os.environ.get("STORYBUS_LOCAL_AWS", ROOT / "target" / "local-aws"))
STATE = HOME / "state.json"
RECORD = HOME / "asked-for.jsonl"
STACK = "storybus"
SYSTEM_ID = "demo-ncs"
REGION = "eu-central-1"
sys.path.insert(0, str(ROOT / "tools"))
from devtools.install import install_requirements  # noqa: E402
from devtools.settings import remove_user_settings  # noqa: E402

remove_user_settings()


@contextlib.contextmanager
def lock():
    """Only one process brings the stack up at a time."""
    HOME.mkdir(parents=True, exist_ok=True)
    with open(HOME / "up.lock", "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def environment():
    """The virtual environment with what requirements-sam.txt names; only one process makes it."""
    return install_requirements(HERE / "requirements-sam.txt", HOME / "venv-sam")


def env(address=None):
    """The environment of the tools: of this machine's AWS settings nothing, so that nothing can reach a real account. SAM looks for
    a new version of itself once a week; here it takes that as done."""
    settings = HOME / "sam"
    settings.mkdir(parents=True, exist_ok=True)
    # Another SAM may read the file meanwhile.
    with tempfile.NamedTemporaryFile("w", dir=settings, delete=False) as metadata:
        json.dump({"lastVersionCheck": time.time()}, metadata)
    os.replace(metadata.name, settings / "metadata.json")
    own = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "SAM_"))}
    own |= {"AWS_ACCESS_KEY_ID": "local", "AWS_SECRET_ACCESS_KEY": "local", "AWS_REGION": REGION, "AWS_DEFAULT_REGION": REGION,
            "AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull, "AWS_EC2_METADATA_DISABLED": "true",
            "SAM_CLI_TELEMETRY": "0", "__SAM_CLI_APP_DIR": str(settings), "SAM_CLI_POLL_DELAY": "0.5"}
    if address:
        own["AWS_ENDPOINT_URL"] = address
    return own


def run(env, *words, capture=False, cwd=ROOT):
    """SAM's command line. What it says is shown when it fails."""
    done = subprocess.run([HOME / "venv-sam" / "bin" / "sam", *map(str, words)], cwd=cwd, env=env, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=None if capture else subprocess.STDOUT, text=True)
    if done.returncode:
        sys.exit(f"{done.stdout}\nsam {words[0]} failed")
    return done.stdout


def unpack(bundle: pathlib.Path, directory: pathlib.Path) -> pathlib.Path:
    """Unpacks a bundle of packaging/build, in place of what the directory has."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    subprocess.run(["tar", "-xzf", bundle, "--strip-components=1", "-C", directory], check=True)
    return directory


def step(env: dict[str, str], name: str, *words: object, root: pathlib.Path = ROOT) -> str:
    """Runs a script of the release pipeline with the tools of the local stack. Returns its output, or shows it if it fails."""
    path = f"{HOME / 'venv-sam' / 'bin'}{os.pathsep}{env['PATH']}"
    done = subprocess.run([root / "deploy" / name, *map(str, words)], cwd=ROOT, env={**env, "PATH": path}, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        sys.exit(f"{done.stdout}\ndeploy/{name} failed")
    return done.stdout


def check_as_pipeline(credentials: str) -> None:
    """Runs deploy/check twice: the first run creates an operator, the second uses its stored secret."""
    state = running() or sys.exit("local-aws: nothing runs")
    base_url = json.loads(pathlib.Path(credentials).read_text())["base_url"]
    for creates in (True, False):
        output = step(env(state["address"]), "check", "--storybus", storybus(), "--url", base_url, STACK)
        if ("stored the operator's credentials" in output) != creates:
            sys.exit(f"{output}\ndeploy/check did not {'create' if creates else 'reuse'} its operator")


def running():
    """The state of the MiniStack that local-aws/up started, if it is that process and answers."""
    try:
        state = json.loads(STATE.read_text())
        command = subprocess.run(["ps", "-o", "command=", "-p", str(state["pid"])], capture_output=True, text=True).stdout
        return state if str(HERE / "ministack") in command else None
    except (OSError, ValueError, KeyError):
        return None


def storybus():
    """The command line: STORYBUS_BINARY, or the one that local-aws/up builds with the functions."""
    if binary := os.environ.get("STORYBUS_BINARY"):
        return binary
    return pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "debug" / "storybus-with-aws"


def cargo_build() -> str:
    """Builds the functions and the command line together, so that the SDK compiles once. Returns Cargo's selection."""
    functions = [f"-p storybus-fn-{manifest.parent.name}" for manifest in ROOT.glob("functions/*/Cargo.toml")]
    # With the features of the README's tests for AWS.
    selection = " ".join(["-p storybus-aws -p storybus-lambda -p storybus-tests", *functions, "--bins --test functions"])
    subprocess.run(["cargo", "build", "--locked", *selection.split()], cwd=ROOT, check=True)
    return selection


def call(base_url, path, token=None, form=None, body=None, data=None, method=None):
    headers = {}
    if token:
        headers["authorization"] = f"Bearer {token}"
    if form:
        data = urllib.parse.urlencode(form).encode()
    if body:
        headers["content-type"], data = "application/json", json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(base_url + path, data, headers, method=method), timeout=30) as answer:
        return json.loads(answer.read() or "null")


def demo(base_url, file):
    """A workspace, a producer of everything as SYSTEM_ID and a consumer of everything, as `storybus serve --demo` makes them; once."""
    known = json.loads(file.read_text())
    if "consumer" in known or "client_secret" not in known.get("operator", {}):
        return
    operator = known["operator"]
    token = call(base_url, "oauth/token", form={"grant_type": "client_credentials", **operator})["access_token"]
    tenant = call(base_url, "admin/tenants", token, body={"name": "demo"})["tenant"]
    producer = call(base_url, f"admin/tenants/{tenant}/producers", token,
                    body={"name": "demo producer", "system_ids": [SYSTEM_ID], "message_types": ["*"]})
    consumer = call(base_url, f"admin/tenants/{tenant}/consumers", token,
                    body={"name": "demo consumer", "message_types": ["*"], "topic_prefixes": [], "sources": []})
    def client(made):
        return {k: made[k] for k in ("client_id", "client_secret")}

    known |= {"base_url": base_url, "tenant": tenant, "producer": {**client(producer), "system_id": SYSTEM_ID}, "consumer": client(consumer)}
    new = file.with_suffix(".new")
    with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as out:
        json.dump(known, out, indent=2)
    new.replace(file)
