"""Reads text and JSON that others wrote."""

import json
from typing import Any

# Python refuses longer integers, and one of them must not stop a consumer.
_MOST_DIGITS = 4300


def decode(data: bytes) -> str:
    """UTF-8 or UTF-16, without a byte-order mark. Raises UnicodeDecodeError for anything else."""
    return data.decode(json.detect_encoding(data))


def parse_json(text: str | bytes) -> Any:
    return json.loads(text, parse_int=lambda it: int(it) if len(it) <= _MOST_DIGITS else float(it))
