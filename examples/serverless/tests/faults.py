"""Ends a function before and after its calls. `run` fills in SETTINGS, and app.py imports this."""

import json
import os
import re

import httpx
from botocore.client import BaseClient

settings = json.loads("SETTINGS")


def reach(moment, call):
    if not re.search(settings["calls"], call):
        return
    function = re.search("Save|Relay|Project", os.environ["AWS_LAMBDA_FUNCTION_NAME"])[0]
    point = f"{settings['folder']}/{function} {moment} {call}"
    with open(point, "ab", buffering=0) as visits:
        visits.write(b".")
        if visits.tell() % settings["every"] == 1:
            open(f"{point}.{os.getpid()}.ended", "w").close()
            os._exit(137)


def wrap(owner, method, name_of):
    inner = getattr(owner, method)

    def call(self, first, *rest, **named):
        reach("before", name_of(first))
        result = inner(self, first, *rest, **named)
        reach("after", name_of(first))
        return result

    setattr(owner, method, call)


wrap(BaseClient, "_make_api_call", str)
wrap(httpx.Client, "send", lambda _: "Publish")
