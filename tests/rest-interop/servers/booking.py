"""The handler of the servers in Python."""

import json
import os
import urllib.request


def book(payment: dict[str, str]) -> dict[str, bool]:
    """Raises an error if the ledger answers with one."""
    urllib.request.urlopen(os.environ["LEDGER"], json.dumps(payment).encode()).close()
    return {"paid": True}
