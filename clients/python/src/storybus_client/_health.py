"""What a health check can know of a consumer."""

from dataclasses import dataclass
from typing import Literal

# Of several loops, the one whose state comes first here speaks for the consumer.
State = Literal["failed", "disconnected", "paused", "slow", "running", "stopped", "starting"]


@dataclass(frozen=True)
class ConsumerHealth:
    state: State
    #: Handlers that run now.
    in_progress: int = 0
    #: Why the state is not `running`, for people.
    reason: str | None = None

    @property
    def is_healthy(self) -> bool:
        """Whether the loop runs and reaches the bus. A restart does not help a paused one."""
        return self.state in ("running", "slow", "paused")
