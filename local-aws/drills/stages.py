"""Vendors' own stages, as deploy/stage makes them: one floods, and the others go on publishing."""

import importlib
import json
import pathlib
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from .bus import Client, Workspace, rfc3339, unique_name
from .checks import check
from .health import reader_role
from .stack import Json, Stack, local

RATE, BURST = 1, 10
FLOOD = 200


def deploy_stage(stack: Stack, *words: object, code: int = 0) -> str:
    line = [sys.executable, local.ROOT / "deploy/stage", stack.name, *map(str, words)]
    done = subprocess.run(line, env=local.env(stack.address), capture_output=True, text=True)
    output = done.stdout + done.stderr
    check(done.returncode == code, f"deploy/stage {words} ended with {done.returncode}: {output}")
    return output


def url_of(stack: Stack, stage: str) -> str:
    return stack.base_url().replace("$default", stage)


def settings_of(stack: Stack, stage: str) -> Any:
    return stack.aws("apigatewayv2").get_stage(ApiId=stack.outputs()["ApiId"], StageName=stage)


def limits(stack: Stack, stage: str) -> tuple[float, int] | None:
    settings = settings_of(stack, stage)["DefaultRouteSettings"]
    return (settings["ThrottlingRateLimit"], settings["ThrottlingBurstLimit"]) if settings else None


def status_of(url: str, body: Json | None = None, headers: dict[str, str] | None = None) -> int:
    """Sends one request, without a retry."""
    data = json.dumps(body).encode() if body else None
    request = urllib.request.Request(url, data, headers or {})
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as error:
        return error.code


def status_at(stack: Stack, stage: str) -> int:
    return status_of(f"{url_of(stack, stage)}.well-known/jwks.json")


class Vendor:
    """A producer that has logged in at a stage."""

    def __init__(self, stack: Stack, workspace: Workspace, stage: str, **members: str) -> None:
        self.system_id, self.url = unique_name(), url_of(stack, stage)
        made = workspace.connect("producers", system_ids=[self.system_id], **members)
        form = {"grant_type": "client_credentials", "client_id": made.id}
        login = made.send("oauth/token", form=form | {"client_secret": made.secret})
        self.headers = {"authorization": f"Bearer {login['access_token']}"}
        self.headers["content-type"] = "application/json"

    def envelope(self) -> Json:
        return {
            "som_version": "1.0.0",
            "message_id": str(uuid.uuid4()),
            "correlation_id": str(uuid.uuid4()),
            "message_type": "asset.note",
            "topic": "som.asset.note",
            "timestamp": rfc3339(time.time()),
            "originating_system": {"system_id": self.system_id, "system_type": "ncs"},
            "payload": {},
        }

    def publish(self, envelope: Json | None = None, url: str | None = None) -> int:
        address = f"{url or self.url}jwt/messages"
        return status_of(address, envelope or self.envelope(), self.headers)


def alarm_counts(stack: Stack) -> dict[str, int]:
    """The sum of the metric that each alarm for the gateway's throttles watches."""
    prefix = f"{stack.name}-gateway-throttles"
    alarms = stack.aws("cloudwatch").describe_alarms(AlarmNamePrefix=prefix)["MetricAlarms"]
    return {
        alarm["AlarmName"].removeprefix(f"{stack.name}-"): stack.total(
            alarm["Namespace"],
            alarm["MetricName"],
            **{it["Name"]: it["Value"] for it in alarm.get("Dimensions", [])},
        )
        for alarm in alarms
    }


def flood(stack: Stack, workspace: Workspace) -> int:
    """Returns the number of the flood's requests that were throttled."""
    graphics, *others = (Vendor(stack, workspace, it) for it in ("graphics", "wire", "$default"))
    consumer = workspace.consumer()
    pulling = {"client_id": consumer.id, "client_secret": consumer.secret}
    before, retried = alarm_counts(stack), graphics.envelope()
    with ThreadPoolExecutor(4) as pool:
        requests = [pool.submit(graphics.publish, retried) for _ in range(FLOOD)]
        of_others = []
        # Each finds the flood's bucket empty, and `wire` has the same limits.
        for request in requests[2 * BURST :: FLOOD // 5]:
            request.result()
            of_others += [vendor.publish() for vendor in others]
        throttled = [request.result() for request in requests].count(429)
    check(set(of_others) == {202}, f"during the flood, the others got {of_others}")
    check(throttled > FLOOD / 2, f"only {throttled} requests of the flood were throttled")
    check(graphics.publish(retried, stack.base_url()) == 200, "a retry elsewhere is no duplicate")
    received = workspace.drain(Client(url_of(stack, "wire"), pulling))
    check(len(received) == len(of_others) + 1, f"the consumer got {len(received)} messages")
    counted = {name: count - before[name] for name, count in alarm_counts(stack).items()}
    expected = {"gateway-throttles": 0, "gateway-throttles-graphics": throttled}
    check(expected.items() <= counted.items(), f"the alarms have counted {counted}")
    check("gateway-throttles-wire" in counted, f"the other stage has no alarm: {counted}")
    return throttled


def close_and_open(stack: Stack, workspace: Workspace) -> None:
    vendor, before = Vendor(stack, workspace, "graphics"), alarm_counts(stack)["gateway-throttles"]
    deploy_stage(stack, "graphics", "--close")
    said = deploy_stage(stack, "graphics", "--rate", 50)
    check("closed" in said and vendor.publish() == 429, f"a new rate has opened the stage: {said}")
    check(vendor.publish(url=stack.base_url()) == 202, "the usual address is closed too")
    counts = alarm_counts(stack)
    check(counts["gateway-throttles"] == before, "a closed stage fires the usual address's alarm")
    check("gateway-throttles-graphics" not in counts, "a closed stage has an alarm")
    deploy_stage(stack, "graphics", "--open")
    check(limits(stack, "graphics") == (50, BURST), "--open has given other limits")
    check(vendor.publish() == 202, "the stage is still closed")


def publish_with_role(stack: Stack, workspace: Workspace, allowed: str) -> None:
    """The printed ARN lets a role publish at its stage, and only there."""
    role = reader_role(stack)
    statement = {"Effect": "Allow", "Action": "execute-api:Invoke", "Resource": allowed}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    name = role.rpartition("/")[2]
    stack.aws("iam").put_role_policy(RoleName=name, PolicyName="own", PolicyDocument=policy)
    keys = stack.aws("sts").assume_role(RoleArn=role, RoleSessionName="vendor")["Credentials"]
    credentials = importlib.import_module("botocore.credentials").Credentials(
        keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"]
    )
    signer = importlib.import_module("botocore.auth").SigV4Auth
    vendor = Vendor(stack, workspace, "graphics", role_arn=role)
    for stage, expected in (("graphics", 202), ("$default", 403)):
        url, body = f"{url_of(stack, stage)}tenants/{workspace.id}/iam/messages", vendor.envelope()
        request = importlib.import_module("botocore.awsrequest").AWSRequest(
            "POST", url, {"content-type": "application/json"}, json.dumps(body).encode()
        )
        signer(credentials, "execute-api", local.REGION).add_auth(request)
        status = status_of(url, body, dict(request.headers))
        check(status == expected, f"a signed publish at {stage} got {status}")


def hand_over(stack: Stack, workspace: Workspace) -> None:
    """With --url, the setup file has the vendor's address. The console works there too."""
    url = url_of(stack, "graphics")
    with tempfile.TemporaryDirectory() as directory:
        file = pathlib.Path(directory, "graphics.sh")
        line = [local.storybus(), "consumers", "create", "graphics", "--workspace", workspace.id]
        line += ["--credentials-file", stack.credentials_file, "--url", url, "--setup-file", file]
        done = subprocess.run(line, env=local.env(), capture_output=True, text=True)
        check(not done.returncode, f"cannot create a client at its stage: {done.stderr}")
        check(url.rstrip("/") in file.read_text(), "the setup file has another URL")
    console = url.replace("/v1/", "/console/")
    with urllib.request.urlopen(console, timeout=60) as page:
        check(page.url.startswith(console), f"the console has left the stage for {page.url}")


def refusals(stack: Stack) -> None:
    gateway, api = stack.aws("apigatewayv2"), stack.outputs()["ApiId"]
    gateway.create_stage(ApiId=api, StageName="by-hand")
    for reason, *words in [
        ("would capture", "v1", "--rate", "1", "--burst", "1"),
        ("Check the name", "grafics", "--close"),
        ("give --rate and --burst", "grafics", "--rate", "1"),
        ("nothing was changed", "grafics", "--remove"),
        ("has not made it", "by-hand", "--remove"),
    ]:
        said = deploy_stage(stack, *words, code=1)
        check(reason in said, f"{words} was refused for another reason: {said}")
    listed = [line.split()[0] for line in deploy_stage(stack).splitlines()]
    check(listed == ["$default", "by-hand", "graphics", "wire"], f"the list has {listed}")
    gateway.delete_stage(ApiId=api, StageName="by-hand")


def run(stack: Stack) -> str:
    workspace = Workspace(stack)
    said = deploy_stage(stack, "graphics", "--rate", RATE, "--burst", BURST)
    check(url_of(stack, "graphics") in said, f"deploy/stage names another URL: {said}")
    deploy_stage(stack, "wire", "--rate", RATE, "--burst", BURST)
    throttled = flood(stack, workspace)
    close_and_open(stack, workspace)
    publish_with_role(stack, workspace, said.split()[-1])
    hand_over(stack, workspace)
    refusals(stack)
    for name in ("graphics", "wire"):
        deploy_stage(stack, name, "--remove")
    check(list(alarm_counts(stack)) == ["gateway-throttles"], "a removed stage has left its alarm")
    return f"{throttled} of a vendor's {FLOOD} requests were throttled, and none of the others'"
