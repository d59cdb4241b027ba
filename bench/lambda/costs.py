#!/usr/bin/env python3
"""costs.py   Prints the tables of docs/costs.md: the requests of the functions, times prices. Put your region's prices and your sizes here."""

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

# --- Sizes and counts for a message of 3.8 kB.
WIRE = 4_047  # body and attributes
LINE = 900  # the function's line of log and metrics
PUBLISH = {"event": {"writes": 2, "reads": 0, "ms": 40}, "snapshot": {"writes": 7, "reads": 1, "ms": 50}}
ARCHIVE = {"event": 2 + 2, "snapshot": 2 + 3}  # write units of an item, and of its entries in the indexes
# A story's last snapshot: its item, a removed and a new entry in the index by_change, and a read of the workspace.
LAST_SNAPSHOT = {"event": 0, "snapshot": (2 + 2) * WRITE + READ}
ARCHIVED = {"event": 1_303 + 100 + 406, "snapshot": 1_303 + 100 + 609}
RECORD, RECORD_DAYS = 215 + 100, 7
MEMORY = {"publish": 0.5, "pull": 0.125, "push": 0.25, "archive": 0.5}
PULL_MS, ARCHIVE_MS = 30, 60
PUSH_MS = 130  # an endpoint that answers in 100 ms

# --- A month of a stack, whatever it does.
MONTH = 30 * 86_400
ALARMS, ALARM = 41, 0.10  # and two for each consumer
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


def seconds(memory: str, ms: float) -> float:
    return MEMORY[memory] * ms / 1000 * GB_SECOND


def publish(kind: str) -> dict[str, float]:
    p = PUBLISH[kind]
    return {
        "API Gateway": API,
        "Lambda": LAMBDA + seconds("publish", p["ms"]),
        "DynamoDB": p["writes"] * WRITE + p["reads"] * READ + RECORD * STORED * RECORD_DAYS / 30,
        "SNS": SNS_PUBLISH + WIRE * SNS_PUBLISHED,
        "log": LINE * LOGS,
    }


def into_a_queue() -> float:
    """A delivery to a queue: SNS's part, and a request of SQS."""
    return SNS_DELIVERY + WIRE * SNS_DELIVERED + SQS


def archive(kind: str) -> dict[str, float]:
    return {
        "SNS and SQS": into_a_queue() + 2 * SQS,
        "Lambda": LAMBDA + seconds("archive", ARCHIVE_MS) + LINE * LOGS,
        "DynamoDB": ARCHIVE[kind] * WRITE + READ,
        "last snapshot": LAST_SNAPSHOT[kind],
        "a month of storage and backup": ARCHIVED[kind] * (STORED + RESTORABLE),
    }


def message(kind: str) -> float:
    """A message that is published and archived."""
    return sum(publish(kind).values()) + sum(archive(kind).values())


def pull_request(ms: float) -> float:
    return API + LAMBDA + seconds("pull", ms) + LINE * LOGS + SQS


# One message at a time: a consumer that keeps up gets no more, and the libraries ask for no more.
DELIVERY = {
    PULL: into_a_queue() + 2 * pull_request(PULL_MS),
    # The function deletes the message itself, and Lambda deletes it once more.
    PUSH: into_a_queue() + LAMBDA + seconds("push", PUSH_MS) + LINE * LOGS + READ + 4 * SQS,
    DIRECT: into_a_queue() + 2 * SQS,
}
WAITING = {
    PULL: MONTH / WAIT_SECONDS * pull_request(WAIT_SECONDS * 1000),
    PUSH: POLLING,
    DIRECT: MONTH / WAIT_SECONDS * SQS,
}


def newsroom(daily: int, consumers: dict[str, int]) -> dict[str, float]:
    """A month in which every consumer gets every message."""
    messages, alarms = 30 * daily, (ALARMS + 2 * sum(consumers.values())) * ALARM
    return {
        "publishing and the archive": messages * sum(message(k) * MIX[k] for k in MIX),
        "deliveries": messages * sum(DELIVERY[way] * count for way, count in consumers.items()),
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
    heading = ["the consumers", "a month", "a million deliveries", "a month of waiting, each"]
    totals = {way: sum(newsroom(100_000, {way: 10}).values()) for way in DELIVERY}
    rows = [
        [way, f"**{total:.0f}**", dollars(DELIVERY[way]), f"{WAITING[way]:.2f}"]
        for way, total in totals.items()
    ]
    print_table("Ways to receive", heading, rows)

    months = [newsroom(*size) for size in NEWSROOMS.values()]
    rows = [[name, *(f"{month[name]:,.2f}" for month in months)] for name in months[0]]
    rows.append(["**total**", *(f"**{sum(month.values()):,.0f}**" for month in months)])
    print_table("Three newsrooms", ["", *NEWSROOMS], rows)

    rows = [[name, *(dollars(publish(kind)[name]) for kind in MIX)] for name in publish("event")]
    for name in archive("event"):
        rows.append([f"archive: {name}", *(dollars(archive(kind)[name]) for kind in MIX)])
    rows.append(["**total**", *(f"**{dollars(message(kind))}**" for kind in MIX)])
    print_table("A million publishes", ["", *MIX], rows)

    print(f"A consumer that asks once a minute: {MONTH / 60 * pull_request(PULL_MS):.2f} a month.")


if __name__ == "__main__":
    main()
