"""Plain SAM has no preflight, so the template refuses values with which no function would start."""

import re
from collections.abc import Iterator
from typing import Any

ALLOWED = {
    "PushAllow": [
        *("", " ", "127.0.0.1", "0.0.0.0/0", "255.255.255.255/32", " 10.0.0.0/8 ,, ::1,", "::/0"),
        *("FD00::/128", "1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7::", "::ffff:10.0.0.1", "010.0.0.0/08"),
    ],
    "AlarmTopicArn": ["", "arn:aws-cn:sns:cn-north-1:111122223333:desk", "{{resolve:ssm:topic}}"],
}
REFUSED = {
    "PushAllow": [
        *("10.0.0.0/33", "10.0.0.256", "10.0.0/8", "10.0.0.0/", "10.0.0.1 10.0.0.2", "cafe"),
        *("10.0.0.1:80", "10.0.0.0/255.0.0.0", "::1, fd00::/129", "fd00:1:2/48", "fd000::"),
    ],
    "AlarmTopicArn": ["desk"],
}


def faults(template: dict[str, Any]) -> Iterator[str]:
    for name, allowed in ALLOWED.items():
        pattern = template["Parameters"][name].get("AllowedPattern", ".*")
        for value in allowed + REFUSED[name]:
            if bool(re.fullmatch(pattern, value)) != (value in allowed):
                yield f"{name}: its pattern is wrong about {value!r}"
