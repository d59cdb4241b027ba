"""The Python program of clients/checks/verdicts.py: verdict_client.py FILE"""

import json
import sys
from pathlib import Path

from storybus_client import RuleViolation, validate

for line in Path(sys.argv[1]).read_bytes().split(b"\n"):
    try:
        validate(line)
        print("null")
    except RuleViolation as violation:
        print(json.dumps([violation.rule, violation.path]))
