"""The fixtures `storybus_bus` and `storybus_env`. Pytest finds them in the installed package."""

# Every version of pytest loads this file, also one without the types that it names.
from __future__ import annotations

import os
from collections.abc import Callable, Iterator

import pytest

from . import Bus, Client, server

_LOG_LINES = 100


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "storybus(definitions, sqs, in_flight_seconds, args, timeout): options of storybus_bus",
    )


@pytest.fixture
def storybus_bus(request: pytest.FixtureRequest) -> Iterator[Bus]:
    """An empty bus for this test. `@pytest.mark.storybus(…)` takes the options of `server`."""
    marker = request.node.get_closest_marker("storybus")
    with server(*marker.args, **marker.kwargs) if marker else server() as bus:
        yield bus


@pytest.fixture
def storybus_env(monkeypatch: pytest.MonkeyPatch) -> Callable[[Client], None]:
    """Sets a client's variables until the test ends: `storybus_env(storybus_bus.producer)`."""
    # A developer's own settings must not lead the code under test to a real bus.
    for name in [name for name in os.environ if name.startswith("STORYBUS_")]:
        if name != "STORYBUS_BINARY":
            monkeypatch.delenv(name)

    def use(client: Client) -> None:
        for name, value in client.env.items():
            monkeypatch.setenv(name, value)

    return use


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Adds the end of the bus's log to the report, which pytest shows for a failed test."""
    yield
    bus = getattr(item, "funcargs", {}).get("storybus_bus")
    if isinstance(bus, Bus):
        lines = bus.log().splitlines(keepends=True)
        item.add_report_section("call", "storybus log", "".join(lines[-_LOG_LINES:]))
