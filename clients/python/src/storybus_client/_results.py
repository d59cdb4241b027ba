"""What the bus says of a message."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Violation:
    """A rule that a request broke. Decide by `rule`; `message` is for people."""

    source: str
    rule: str
    message: str
    path: str | None = None

    def __str__(self) -> str:
        return f"{self.rule}{f' at {self.path}' if self.path else ''}: {self.message}"


@dataclass(frozen=True)
class Published:
    """The bus has the message. It is a `duplicate` if an earlier attempt had arrived."""

    message_id: str
    duplicate: bool = False
    family: str | None = None
    tolerated: tuple[Violation, ...] = ()


def violations_in(listed: object) -> tuple[Violation, ...]:
    """The violations in a member of an answer, which a proxy may have written."""
    return tuple(
        Violation(it.get("source", ""), it["rule"], it.get("message", ""), it.get("path"))
        for it in (listed if isinstance(listed, list) else [])
        if isinstance(it, dict) and isinstance(it.get("rule"), str)
    )
