"""Lets a stage with a burst limit of 0 throttle every request, and logs and counts each 429.

MiniStack has no throttle, no access log, and metric filters that count nothing. Other limits than 0
are still ignored, and other statuses are not logged.
https://docs.aws.amazon.com/apigateway/latest/developerguide/http-api-logging-variables.html

A user's report of the 429, but no recording of how soon a new limit applies:
https://github.com/terraform-aws-modules/terraform-aws-apigateway-v2/issues/45
Of `THROTTLED` in the log: https://qiita.com/take_me/items/849af01398498cb156eb
stackd has other values of that field, in apigateway/http_logs.json.
"""

import json
import re
import time
from typing import Any

from .patching import Function, Json, service, wrap

THROTTLED = 429, {"Content-Type": "application/json"}, b'{"message":"Too Many Requests"}'


async def execute(inner: Function, api: str, stage: str, path: str, *rest: Any) -> Any:
    settings = service("apigateway")._stages.get(api, {}).get(stage, {})
    # CloudFormation stores these with capitals, and the API without.
    limits = {k.lower(): v for k, v in (settings.get("defaultRouteSettings") or {}).items()}
    is_closed = str(limits.get("throttlingburstlimit")) == "0"
    response = THROTTLED if is_closed else await inner(api, stage, path, *rest)
    if response[0] == 429 and settings.get("accessLogSettings"):
        context = {"path": path, "status": "429"}
        if is_closed:
            context["error.responseType"] = "THROTTLED"
        log_access(settings["accessLogSettings"], context)
    return response


def log_access(settings: Json, context: dict[str, str]) -> None:
    logs, group = service("cloudwatch_logs"), settings["destinationArn"].split(":")[6]
    line = re.sub(r"\$context\.([\w.]+)", lambda m: context.get(m[1], "-"), settings["format"])
    stream = {"logGroupName": group, "logStreamName": "gateway"}
    logs._create_log_stream(stream)
    event = {"timestamp": int(time.time() * 1000), "message": line}
    logs._put_log_events({**stream, "logEvents": [event]})
    for found in list(logs._metric_filters.values()):
        if found["logGroupName"] == group and matches(found["filterPattern"], line):
            for metric in found["metricTransformations"]:
                name, value = metric["metricName"], float(metric["metricValue"])
                service("cloudwatch").record_metric(metric["metricNamespace"], name, value, "Count")


def matches(pattern: str, line: str) -> bool:
    """Knows only patterns of the form `{ $.member = "text" }`."""
    parsed = re.fullmatch(r'\{ \$\.(\w+) = "(\w+)" \}', pattern)
    return parsed is not None and json.loads(line).get(parsed[1]) == parsed[2]


def install() -> None:
    wrap(service("apigateway"), "_handle_execute_in_scope", execute)
