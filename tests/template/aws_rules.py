"""Rules of AWS that cfn-lint does not know, and the template next to the tables of the code."""

import fnmatch
import json
import pathlib
import re
from collections.abc import Iterator
from typing import Any

CRATES = pathlib.Path(__file__).resolve().parents[2] / "crates"
OPENAPI = CRATES.parent / "docs/openapi.json"
# The modules whose items only one role may write.
SOLE_WRITERS = {
    "workspaces": "AdminRole",
    "connections": "AdminRole",
    "signing_keys": "SetupRole",
    "queues": "SetupRole",
}
Json = dict[str, Any]


def of_type(template: Json, kind: str) -> Json:
    resources = template["Resources"].items()
    return {name: found["Properties"] for name, found in resources if found["Type"] == kind}


def chosen_route(keys: list[str], method: str, path: str) -> str:
    """API Gateway prefers a name to a variable, that to a greedy one, and that to $default."""
    for key in sorted(keys, key=lambda key: ("+}" in key, key.endswith("}"), -len(key))):
        pattern = re.sub(r"\{\w+\}", "[^/]+", key.replace("{proxy+}", ".+"))
        if re.fullmatch(pattern.replace("ANY ", r"\w+ "), f"{method} {path}"):
            return key
    return "$default"


def api_routes() -> Iterator[tuple[str, str, str]]:
    """The method and the path of each declared route, with the function that serves it."""
    for path, operations in json.loads(OPENAPI.read_text("utf-8"))["paths"].items():
        for method, operation in operations.items():
            yield method.upper(), path, operation["x-aws-function"]


def route_faults(template: Json) -> Iterator[str]:
    routes = {p["RouteKey"]: p for p in of_type(template, "AWS::ApiGatewayV2::Route").values()}
    unused = {key for key in routes if " /console/" not in key}
    for method, path, function in api_routes():
        key = chosen_route(list(routes), method, f"/v1{path}")
        unused.discard(key)
        if f"{{{function}Integration}}" not in str(routes[key]["Target"]):
            yield f"{method} {path}: goes to {key}, and needs the function {function}"
        if ("/iam/" in path) != (routes[key].get("AuthorizationType") == "AWS_IAM"):
            yield f"{method} {path}: has the wrong AuthorizationType"
        if method == "POST" and "/messages" in path and key == "$default":
            yield f"{method} {path}: shares its throttle with all unknown paths"
    # https://github.com/anomalyco/sst/issues/207
    for part in (part for key in routes for part in key.split("/")[1:]):
        if not re.fullmatch(r"\{[\w.-]+\+?\}|[a-zA-Z0-9._-]+", part):
            yield f"{part}: API Gateway may refuse this part of a route"
    yield from (f"{key}: is no route of the API" for key in sorted(unused))
    # https://github.com/plutomi/plutomi/issues/271
    variables: dict[str, str] = {}
    for path in (key.partition(" ")[2] for key in routes):
        for variable in re.finditer(r"\{.*?\}", path):
            if variables.setdefault(path[: variable.start()], variable[0]) != variable[0]:
                yield f"{path}: API Gateway may refuse two variables on one level"


def denied_keys(template: Json, role: str) -> list[str]:
    return [
        pattern
        for policy in of_type(template, "AWS::IAM::Policy").values()
        for statement in policy["PolicyDocument"]["Statement"]
        if statement["Effect"] == "Deny" and {"Ref": role} in policy["Roles"]
        for pattern in statement["Condition"]["ForAnyValue:StringLike"]["dynamodb:LeadingKeys"]
    ]


def write_faults(template: Json) -> Iterator[str]:
    """Compares the denials with the table of items in keys.rs."""
    keys = (CRATES / "aws/src/dynamodb/keys.rs").read_text()
    table = keys.partition("The table of the archive")[0]
    items = re.findall(r"^//! \|[^|]+\| `([^`]+)` \|[^|]+\|[^|]+\| `?(\w+)", table, re.M)
    if missing := SOLE_WRITERS.keys() - {module for _, module in items}:
        yield f"keys.rs: names no item of {sorted(missing)}"
    for role, properties in of_type(template, "AWS::IAM::Role").items():
        allowed = map(str, properties["Policies"][0]["PolicyDocument"]["Statement"])
        if not any(re.search(r"(Put|Update|Delete|Write)Item.*-bus'", text) for text in allowed):
            continue
        patterns = denied_keys(template, role)
        for key, module in items:
            is_denied = any(fnmatch.fnmatchcase(key, pattern) for pattern in patterns)
            if is_denied != (SOLE_WRITERS.get(module, role) != role):
                yield f"{role}: may {'not ' if is_denied else ''}write {key}"


def alert_faults(template: Json) -> Iterator[str]:
    """Each alert of one machine has an alarm on AWS, or the manual says why it has none."""
    rules = (CRATES.parent / "packaging/monitoring/alerts.yml").read_text()
    alerts = set(re.findall(r"- alert: (\w+)", rules))
    manual = (CRATES.parent / "docs/monitoring.md").read_text()
    rows = dict(re.findall(r"^\| `(Storybus\w+)` \| (.*) \|$", manual, re.M))
    of_stack = of_type(template, "AWS::CloudWatch::Alarm").values()
    alarms = {alarm["AlarmName"]["Sub"].removeprefix("${AWS::StackName}-") for alarm in of_stack}
    alarms.add("CONSUMER-oldest-message")
    for alert in sorted(alerts ^ set(rows)):
        yield f"{alert}: must be both in alerts.yml and in the table of docs/monitoring.md"
    for alert, row in rows.items():
        if re.fullmatch(r"None\. \w.{20,}", row):
            continue
        for name in row.replace("`", "").split(", "):
            if not fnmatch.filter(alarms, name.replace("…", "*")):
                yield f"{alert}: {name!r} is no alarm; name one, or write `None.` and the reason"


def metric_filter_faults(template: Json) -> Iterator[str]:
    """The gateway's own 429 gets from the access log to an alarm."""
    line = template["Resources"]["Stage"]["Properties"]["AccessLogSettings"]["Format"]
    fields = [name for name, value in json.loads(line).items() if value.endswith(".responseType")]
    counted = [
        (metric["MetricNamespace"], metric["MetricName"])
        for found in of_type(template, "AWS::Logs::MetricFilter").values()
        if any(f'$.{field} = "THROTTLED"' in found["FilterPattern"] for field in fields)
        for metric in found["MetricTransformations"]
        if "Dimensions" not in metric
    ]
    alarms = of_type(template, "AWS::CloudWatch::Alarm").values()
    if not any((alarm.get("Namespace"), alarm.get("MetricName")) in counted for alarm in alarms):
        yield "alarms: none fires when API Gateway throttles requests"


def faults(template: Json) -> Iterator[str]:
    yield from route_faults(template)
    yield from write_faults(template)
    yield from alert_faults(template)
    yield from metric_filter_faults(template)
    # https://github.com/aws-solutions-library-samples/qnabot-on-aws/issues/81
    for name, dashboard in of_type(template, "AWS::CloudWatch::Dashboard").items():
        if "AWS::Region" not in str(dashboard["DashboardName"]):
            yield f"{name}: collides with a standby in another region"
        try:
            json.loads(dashboard["DashboardBody"]["Sub"])
        except ValueError as error:
            yield f"{name}: is not JSON: {error}"
    for service in ("dynamodb", "logs", "secretsmanager", "sns", "sqs"):
        if f"{service}.${{AWS::Region}}" not in str(template["Resources"]["KeyUse"]):
            yield f"KeyUse: {service} may not use the key"
    alarms = of_type(template, "AWS::CloudWatch::Alarm").values()
    if not any(alarm["TreatMissingData"] == "breaching" for alarm in alarms):
        yield "alarms: none rings when the bus has stopped"
