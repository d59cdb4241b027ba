"""Writes the files with which SAM and cargo-lambda run `publish` and `pull` on the local stack.

local-aws/up runs this with SAM's Python: sam_local.py FOLDER ADDRESS STACK CREDENTIALS
"""

import importlib
import json
import os
import pathlib
import sys
import urllib.error
import urllib.parse
import urllib.request

EVENTS = pathlib.Path(__file__).resolve().parent.parent / "events" / "http"
FUNCTIONS = {"PublishFunction": "publish", "PullFunction": "pull"}


def access_token(base_url: str, client: dict[str, str]) -> str:
    """Logs a client in."""
    form = {member: client[member] for member in ("client_id", "client_secret")}
    data = urllib.parse.urlencode({**form, "grant_type": "client_credentials"}).encode()
    with urllib.request.urlopen(f"{base_url}oauth/token", data, timeout=30) as answer:
        return str(json.load(answer)["access_token"])


def write_private(file: pathlib.Path, text: str) -> None:
    """The events have access tokens."""
    with open(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as out:
        out.write(text)


def write_files(folder: pathlib.Path, address: str, stack: str, credentials: pathlib.Path) -> None:
    """SAM calls every stack `local`, so it gets the variables of the deployed functions instead."""
    known = json.loads(credentials.read_text())
    if "consumer" not in known:
        return
    folder.mkdir(exist_ok=True)
    # Imported by name, because it has no type annotations.
    functions = importlib.import_module("boto3").client("lambda", endpoint_url=address)
    variables = {}
    for resource, function in FUNCTIONS.items():
        deployed = functions.get_function_configuration(FunctionName=f"{stack}-{function}")
        variables[resource] = deployed["Environment"]["Variables"] | {"AWS_ENDPOINT_URL": address}
    write_private(folder / "env-vars.json", json.dumps(variables, indent=2))
    # `cargo lambda watch` would otherwise use the region and the keys of the developer's shell.
    watched = variables["PublishFunction"] | {"AWS_REGION": functions.meta.region_name}
    watched |= {"AWS_ACCESS_KEY_ID": "local", "AWS_SECRET_ACCESS_KEY": "local"}
    lines = (f"{name}={value}\n" for name, value in watched.items())
    write_private(folder / "publish.env", "".join(lines))
    for name, sample, kind in [
        ("publish", "publish", "producer"),
        ("pull", "pull-receive", "consumer"),
    ]:
        try:
            token = access_token(known["base_url"], known[kind])
        except urllib.error.HTTPError:
            print(f"no event for {name}: the demo's {kind} can no longer log in", file=sys.stderr)
            continue
        text = (EVENTS / f"{sample}.json").read_text().replace(f"{{{{{kind}}}}}", token)
        text = text.replace("/w-demo/", f"/{known['tenant']}/")
        text = text.replace("/c-demo/", f"/{known['consumer']['client_id']}/")
        write_private(folder / f"{name}.json", text)


if __name__ == "__main__":
    write_files(pathlib.Path(sys.argv[1]), sys.argv[2], sys.argv[3], pathlib.Path(sys.argv[4]))
