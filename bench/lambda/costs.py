#!/usr/bin/env python3
"""costs.py   Prints the tables of docs/costs.md: the requests of the functions, times prices. Put your region's prices and your sizes here."""

import argparse
import dataclasses
import math

# --- Prices, US dollars, us-east-1, without free tiers.
M = 1e6
GB = 1e9
LOGS = 0.50 / GB
ACCESS_LINE = 280  # API Gateway's own line of log
API = 1.00 / M + ACCESS_LINE * LOGS  # HTTP API, a request of up to 512 KB
LAMBDA = 0.20 / M
GB_SECOND = 0.0000133334  # arm64
WRITE = 0.625 / M  # DynamoDB on demand: a write unit of 1 KB
READ = 0.125 / M  # a strongly consistent read of 4 KB
STORED = 0.25 / GB  # a month
SNS_PUBLISH = 0.30 / M  # FIFO
SNS_PUBLISHED = 0.017 / GB
SNS_DELIVERY = 0.01 / M
SNS_DELIVERED = 0.001 / GB
SQS = 0.50 / M  # FIFO, a request of up to 64 KB
RESTORABLE = 0.20 / GB  # point-in-time recovery, a month
TRANSFER = 0.09 / GB  # to the internet

# --- Sizes and counts.
LINE = 900  # the function's line of log and metrics
# The model assumes that an event has a story_id, so the bus reads whether its story is erased.
PUBLISH = {"event": {"reads": 1, "ms": 45}, "snapshot": {"reads": 1, "ms": 50}}
INDEX_WRITES = {"event": 2, "snapshot": 3}  # entries in the archive's indexes
INDEX_BYTES = {"event": 100 + 406, "snapshot": 100 + 609}
RECORD, RECORD_DAYS = 215 + 100, 7
MEMORY = {"publish": 0.5, "pull": 0.125, "push": 0.25, "archive": 0.5}
PULL_MS, ARCHIVE_MS = 30, 60
PUSH_MS = 130  # an endpoint that answers in 100 ms

# --- A month of a stack, whatever it does.
MONTH = 30 * 86_400
ALARMS, ALARM = 50, 0.10  # and two for each consumer
SECRET, METRICS, POLLING, DASHBOARD = 0.40, 25 * 0.30, 0.32, 3.00
INTERNAL_QUEUES = 4  # Lambda polls these, and the queue of each push consumer
WAIT_SECONDS = 20

PULL, PUSH, DIRECT = "pull over HTTP", "take pushes", "read their SQS queue"
# Messages a day, and the consumers by the way in which they receive.
NEWSROOMS = {
    "local station": (2_000, {PULL: 3}),
    "newspaper": (50_000, {PULL: 8, DIRECT: 2}),
    "broadcaster": (1_000_000, {PULL: 10, DIRECT: 20}),
}
MIX = {"event": 0.75, "snapshot": 0.25}


@dataclasses.dataclass(frozen=True)
class Size:
    """A message's size. Its counts lie on a line through those of 3.8 kB and of 100 kB.

    The larger one is a synthetic snapshot with 357 assets.
    """

    kilobytes: float

    def _between(self, small: int, large: int) -> float:
        return small + (large - small) * (self.kilobytes - 3.8) / (100 - 3.8)

    @property
    def wire(self) -> float:
        """The bytes of body and attributes."""
        return self.kilobytes * 1000 + 247

    @property
    def sqs_requests(self) -> int:
        """What SQS bills for one send or receive."""
        return math.ceil(self.wire / 65_536)

    @property
    def archived(self) -> float:
        """The bytes of its compressed item."""
        return self._between(1_303, 29_000)

    @property
    def item_writes(self) -> int:
        return math.ceil(self.archived / 1024)

    @property
    def last_snapshot_writes(self) -> int:
        """A copy of the item, and a removed and a new entry in the index by_change."""
        return self.item_writes + 2

    def publish_writes(self, kind: str) -> int:
        """In the bus's table. A story's state grows with its assets."""
        return 2 if kind == "event" else round(self._between(7, 29))


USUAL = Size(3.8)


def seconds(memory: str, ms: float) -> float:
    return MEMORY[memory] * ms / 1000 * GB_SECOND


def publish(kind: str, size: Size) -> dict[str, float]:
    p = PUBLISH[kind]
    return {
        "API Gateway": API,
        "Lambda": LAMBDA + seconds("publish", p["ms"]),
        "DynamoDB": size.publish_writes(kind) * WRITE + p["reads"] * READ + RECORD * STORED * RECORD_DAYS / 30,
        "SNS": SNS_PUBLISH + size.wire * SNS_PUBLISHED,
        "log": LINE * LOGS,
    }


def into_a_queue(size: Size) -> float:
    """A delivery to a queue: SNS's part, and a request of SQS."""
    return SNS_DELIVERY + size.wire * SNS_DELIVERED + size.sqs_requests * SQS


def archive(kind: str, size: Size) -> dict[str, float]:
    # The archiver also reads the workspace for a snapshot.
    last_snapshot = size.last_snapshot_writes * WRITE + READ
    return {
        "SNS and SQS": into_a_queue(size) + (size.sqs_requests + 1) * SQS,
        "Lambda": LAMBDA + seconds("archive", ARCHIVE_MS) + LINE * LOGS,
        # One read is for the message's place, and one for the filters that have changed lately.
        "DynamoDB": (size.item_writes + INDEX_WRITES[kind]) * WRITE + 2 * READ,
        "last snapshot": last_snapshot if kind == "snapshot" else 0,
        "a month of storage and backup": (size.archived + INDEX_BYTES[kind]) * (STORED + RESTORABLE),
    }


def message(kind: str, size: Size) -> float:
    """A message that is published and archived."""
    return sum(publish(kind, size).values()) + sum(archive(kind, size).values())


def pull_request(ms: float) -> float:
    return API + LAMBDA + seconds("pull", ms) + LINE * LOGS + SQS


# One message at a time: a consumer that keeps up gets no more, and the libraries ask for no more.
REQUESTS = {
    PULL: 2 * pull_request(PULL_MS),
    # The function deletes the message itself, and Lambda deletes it once more.
    PUSH: LAMBDA + seconds("push", PUSH_MS) + LINE * LOGS + READ + 4 * SQS,
    DIRECT: 2 * SQS,
}
WAITING = {
    PULL: MONTH / WAIT_SECONDS * pull_request(WAIT_SECONDS * 1000),
    PUSH: POLLING,
    DIRECT: MONTH / WAIT_SECONDS * SQS,
}


def delivery(way: str, size: Size) -> float:
    return into_a_queue(size) + REQUESTS[way] + (size.sqs_requests - 1) * SQS


def busy_hour(rate: int, consumers: int, size: Size) -> float:
    """An hour of snapshots, which consumers outside AWS pull."""
    each = delivery(PULL, size) + size.wire * TRANSFER
    return 3600 * rate * (message("snapshot", size) + consumers * each)


def newsroom(daily: int, consumers: dict[str, int], size: Size) -> dict[str, float]:
    """A month in which every consumer gets every message."""
    messages, alarms = 30 * daily, (ALARMS + 2 * sum(consumers.values())) * ALARM
    return {
        "publishing and the archive": messages * sum(message(k, size) * MIX[k] for k in MIX),
        "deliveries": messages * sum(delivery(way, size) * count for way, count in consumers.items()),
        "waiting": sum(WAITING[way] * count for way, count in consumers.items()),
        "the stack itself": alarms + SECRET + METRICS + INTERNAL_QUEUES * POLLING + DASHBOARD,
    }


def dollars(value: float) -> str:
    """The price of a million."""
    return f"{value * M:.2f}"


def print_table(title: str, heading: list[str], rows: list[list[str]]) -> None:
    print(f"{title}:\n")
    for row in [heading, ["---"] * len(heading), *rows]:
        print(f"| {' | '.join(row)} |".replace("|  |", "| |"))
    print()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kilobytes", type=float, default=USUAL.kilobytes, help="of a message")
    size = Size(parser.parse_args().kilobytes)
    if not 0 < size.kilobytes <= 240:
        parser.error("a message has more than 0 and at most 240 kilobytes")

    def hours(rate: int, size: Size) -> str:
        return " to ".join(f"{busy_hour(rate, consumers, size):,.0f}" for consumers in (10, 50))

    rows = [[f"{rate:,}", hours(rate, Size(5)), hours(rate, Size(100))] for rate in (10, 100, 1000)]
    print_table("A busy hour", ["snapshots a second", "of 5 kB", "of 100 kB"], rows)

    heading = ["the consumers", "a month", "a million deliveries", "a month of waiting, each"]
    totals = {way: sum(newsroom(100_000, {way: 10}, size).values()) for way in REQUESTS}
    rows = [
        [way, f"**{total:.0f}**", dollars(delivery(way, size)), f"{WAITING[way]:.2f}"]
        for way, total in totals.items()
    ]
    print_table("Ways to receive", heading, rows)

    months = [newsroom(*load, size) for load in NEWSROOMS.values()]
    rows = [[name, *(f"{month[name]:,.2f}" for month in months)] for name in months[0]]
    rows.append(["**total**", *(f"**{sum(month.values()):,.0f}**" for month in months)])
    print_table("Three newsrooms", ["", *NEWSROOMS], rows)

    rows = [[name, *(dollars(publish(kind, size)[name]) for kind in MIX)] for name in publish("event", size)]
    for name in archive("event", size):
        rows.append([f"archive: {name}", *(dollars(archive(kind, size)[name]) for kind in MIX)])
    rows.append(["**total**", *(f"**{dollars(message(kind, size))}**" for kind in MIX)])
    print_table("A million publishes", ["", *MIX], rows)

    print(f"A consumer that asks once a minute: {MONTH / 60 * pull_request(PULL_MS):.2f} a month.")


if __name__ == "__main__":
    main()
