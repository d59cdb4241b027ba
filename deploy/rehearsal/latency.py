"""How long a publish takes for its caller, without faults and without other load."""

import contextlib
import statistics
import time
from collections.abc import Iterator

from .bus import TrialWorkspace
from .sandbox import Sandbox

WARM_CALLS = 20
# By then, a function has closed its connections, and must read the client's permissions again.
IDLE_SECONDS = 65


@contextlib.contextmanager
def unused_version(sandbox: Sandbox) -> Iterator[int]:
    """Sends publishes to a new version, which has no instance yet. Yields its package's size."""
    functions = sandbox.aws("lambda")
    name = {"FunctionName": f"{sandbox.name}-publish"}
    before = functions.get_function_configuration(**name, Qualifier="live")
    # Lambda publishes a version only after a change.
    variables = before["Environment"]["Variables"] | {"REHEARSAL": "latency"}
    functions.update_function_configuration(**name, Environment={"Variables": variables})
    functions.get_waiter("function_updated").wait(**name)
    version = functions.publish_version(**name)["Version"]
    functions.get_waiter("published_version_active").wait(**name, Qualifier=version)
    functions.update_alias(**name, Name="live", FunctionVersion=version)
    try:
        # A changed alias may not apply to the very next request.
        time.sleep(0 if sandbox.endpoint else 15)
        yield before["CodeSize"]
    finally:
        functions.update_alias(**name, Name="live", FunctionVersion=before["Version"])


def measure(sandbox: Sandbox) -> str:
    """A publish is timed on a new instance, on a warm one, and after 65 idle seconds."""
    workspace = TrialWorkspace(sandbox)

    def milliseconds(number: int) -> float:
        began = time.monotonic()
        workspace.publish_snapshot(number)
        return (time.monotonic() - began) * 1000

    with unused_version(sandbox) as size:
        cold = milliseconds(1)
        warm = [milliseconds(2 + call) for call in range(WARM_CALLS)]
        time.sleep(IDLE_SECONDS)
        idle = milliseconds(2 + WARM_CALLS)
    median = statistics.median(warm)
    return (
        f"on a new instance: {cold:.0f} ms, with a package of {size / 1e6:.1f} MB\n"
        f"warm: {median:.0f} ms as the median of {WARM_CALLS}, and at most {max(warm):.0f} ms\n"
        f"after {IDLE_SECONDS} idle seconds: {idle:.0f} ms\n"
        "Each time is that of a small snapshot, with a new connection from this machine.\n"
        f"Retries after 429 or 503 in these times: {workspace.producer.retries}"
    )
