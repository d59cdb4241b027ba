"""Caches what MiniStack would parse again and again, while all other requests wait.

These functions depend only on their arguments, so no answer changes.
"""

import functools
import importlib
import json
import urllib.parse

from .patching import Function, members, original, service, wrap

dynamodb = service("dynamodb")
iam = importlib.import_module("ministack.core.iam_evaluator")


def cache(owner: object, name: str, entries: int = 1024) -> None:
    members(owner)[name] = functools.lru_cache(entries)(original(owner, name))


def with_hashable_tokens(inner: Function, tokens: list[tuple[str, str]], *more: str) -> object:
    return inner(tuple(tokens), *more)


def with_policy_as_text(inner: Function, policy: object) -> object:
    return inner(policy if isinstance(policy, str) else json.dumps(policy))


def install() -> None:
    # The form of a large publish is decoded several times.
    cache(urllib.parse, "parse_qsl", entries=4)
    # A query parses and checks its condition for each item of the partition.
    cache(dynamodb, "_tokenize")
    cache(dynamodb, "_condition_syntax_error")
    for check in ("_check_redundant_parens", "_check_reserved_keyword_usage"):
        cache(dynamodb, check)
        wrap(dynamodb, check, with_hashable_tokens)
    # Each request of a function parses all policies of its role.
    cache(iam, "parse_policy_document")
    wrap(iam, "parse_policy_document", with_policy_as_text)
