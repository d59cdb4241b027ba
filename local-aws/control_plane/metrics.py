"""Turns the functions' log lines into metrics, as CloudWatch does with the embedded format.

https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/CloudWatch_Embedded_Metric_Format_Specification.html
No recording. The rehearsal tries it in `probe`.
"""

import contextlib
import json
from typing import Any

from .patching import Function, Json, service, wrap

# Those that drills and the rehearsal read. The emulator keeps every value in memory.
EXTRACTED = (
    *("Probes", "TopicsDropping", "Deliveries", "ProducersRefused"),
    *("ConsumersStalled", "ConsumersWithDeadLetters", "ConsumersWithNewDeadLetters"),
    *("TakedownsMissing", "NewTakedownsMissing", "RefusedKills", "NewRefusedKills", "Held"),
)


def emit_logs(inner: Function, function: Json, request: str, text: str, *a: Any, **k: Any) -> Any:
    for line in (text or "").splitlines():
        if '"_aws"' in line and any(name in line for name in EXTRACTED):
            # As on AWS, a line that was cut gives no metric.
            with contextlib.suppress(ValueError):
                record(json.loads(line))
    return inner(function, request, text, *a, **k)


def record(line: Json) -> None:
    for group in line["_aws"]["CloudWatchMetrics"]:
        for name in {metric["Name"] for metric in group["Metrics"]} & set(EXTRACTED):
            for keys in group["Dimensions"]:
                dimensions = {key: line[key] for key in keys}
                put = service("cloudwatch").record_metric
                put(group["Namespace"], name, line[name], "Count", dimensions)


def install() -> None:
    wrap(service("lambda_svc"), "_emit_lambda_logs", emit_logs)
