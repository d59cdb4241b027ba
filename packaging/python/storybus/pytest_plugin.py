"""The fixtures `storybus_bus` and `storybus_env`. Pytest finds them in the installed package."""

import os
from collections.abc import Callable, Iterator

import pytest

from . import Bus, Client, server

_LOG_LINES = 100
_BUS = pytest.StashKey[Bus]()


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "storybus(definitions, sqs, args, timeout): options of the fixture storybus_bus"
    )


@pytest.fixture
def storybus_bus(request: pytest.FixtureRequest) -> Iterator[Bus]:
    """An empty bus for this test. `@pytest.mark.storybus(…)` takes the options of `server`."""
    marker = request.node.get_closest_marker("storybus")
    with server(*marker.args, **marker.kwargs) if marker else server() as bus:
        request.node.stash[_BUS] = bus
        yield bus
        del request.node.stash[_BUS]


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


# This form of the hook is the one that pytest 7 knows too.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Adds the end of the bus's log to the report, which pytest shows for a failed test."""
    yield
    if bus := item.stash.get(_BUS, None):
        lines = bus.log().splitlines(keepends=True)
        item.add_report_section("call", "storybus log", "".join(lines[-_LOG_LINES:]))
