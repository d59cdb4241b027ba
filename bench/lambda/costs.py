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
MEMORY = {"publish": 0.5, "pull": 0.25, "push": 0.25, "archive": 0.5}
PULL_MS, ARCHIVE_MS = 30, 60
PUSH_MS = 130  # an endpoint that answers in 100 ms

# --- A month of a stack, whatever it does.
MONTH = 30 * 86_400
ALARMS, ALARM = 40, 0.10  # and two for each consumer
SECRET, METRICS, POLLING, DASHBOARD, KMS = 0.40, 10 * 0.30, 4 * 0.32, 3.00, 0.10
# Messages a day, consumers that wait over HTTP, consumers that read their SQS queue, messages in one receive.
NEWSROOMS = {"local station": (2_000, 3, 0, 1), "newspaper": (50_000, 8, 2, 1), "broadcaster": (1_000_000, 10, 20, 5)}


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


def archive(kind: str, batch: int) -> dict[str, float]:
    return {
        "SNS and SQS": into_a_queue() + 2 * SQS / batch,
        "Lambda": (LAMBDA + seconds("archive", ARCHIVE_MS) + LINE * LOGS) / batch,
        "DynamoDB": ARCHIVE[kind] * WRITE + READ,
        "last snapshot": LAST_SNAPSHOT[kind],
    }


def consumer(batch: int, direct: bool = False) -> float:
    """A delivery, received and acknowledged."""
    own = 2 * SQS / batch
    if not direct:
        own += 2 * (API + LAMBDA + seconds("pull", PULL_MS) + LINE * LOGS) / batch
    return into_a_queue() + own


def push(batch: int) -> float:
    """A delivery to an endpoint. The function deletes each message itself, and Lambda the batch once more."""
    invocation = LAMBDA + seconds("push", PUSH_MS) + LINE * LOGS + READ + 3 * SQS
    return into_a_queue() + SQS + invocation / batch


def waiting(wait: int) -> float:
    """A consumer that always waits at the HTTP API, for a month."""
    return MONTH / wait * (API + LAMBDA + MEMORY["pull"] * wait * GB_SECOND + LINE * LOGS + SQS)


def newsroom(daily: int, over_http: int, direct: int, batch: int) -> dict[str, float]:
    """A month: one message in four is a snapshot, and every consumer gets every message."""
    messages = 30 * daily
    each = {kind: sum(publish(kind).values()) + sum(archive(kind, batch).values()) + ARCHIVED[kind] * (STORED + RESTORABLE)
            for kind in ("event", "snapshot")}
    return {
        "publishing and the archive": messages * (0.75 * each["event"] + 0.25 * each["snapshot"]),
        "deliveries": messages * (over_http * consumer(batch) + direct * consumer(batch, direct=True)),
        "waiting": over_http * waiting(20) + direct * MONTH / 20 * SQS,
        "alarms, dashboard, keys": (ALARMS + 2 * (over_http + direct)) * ALARM + SECRET + METRICS + POLLING + DASHBOARD + KMS,
    }


def dollars(value: float) -> str:
    return f"{value * M:.2f}"


def main() -> None:
    kinds = ("event", "snapshot")
    print("A million publishes:\n\n| | event | snapshot |\n|---|---|---|")
    for name in publish("event"):
        print(f"| {name} | {' | '.join(dollars(publish(kind)[name]) for kind in kinds)} |")
    print(f"| **publish** | {' | '.join('**' + dollars(sum(publish(kind).values())) + '**' for kind in kinds)} |")
    for name in archive("event", 10):
        print(f"| archive: {name} | {' | '.join(dollars(archive(kind, 10)[name]) for kind in kinds)} |")
    base = {kind: sum(publish(kind).values()) + sum(archive(kind, 10).values()) for kind in kinds}
    print(f"| **with the archive, no consumer** | {' | '.join('**' + dollars(base[kind]) + '**' for kind in kinds)} |")

    print("\nWith consumers:\n\n| consumers | event, tens | snapshot, tens | event, one by one | snapshot, one by one | snapshot, tens, read from SQS |\n|---|---|---|---|---|---|")
    n: float
    for n in (1, 5, 20):
        single = {kind: sum(publish(kind).values()) + sum(archive(kind, 1).values()) for kind in kinds}
        cells = [base[k] + n * consumer(10) for k in kinds] + [single[k] + n * consumer(1) for k in kinds]
        cells.append(base["snapshot"] + n * consumer(10, direct=True))
        print(f"| {n} | {' | '.join(dollars(cell) for cell in cells)} |")
    print(f"\nA delivery to a consumer, a million: {dollars(consumer(10))} in tens, {dollars(consumer(1))} one by one,"
          f" {dollars(consumer(10, True))} in tens from SQS itself.")

    print(f"\nA million pushes: {dollars(push(10))} in tens, {dollars(push(1))} one by one.")

    month = 30 * 86_400
    print("\nA month of waiting:\n\n| | receives | API Gateway | Lambda and log | SQS | total |\n|---|---|---|---|---|---|")
    for wait in (20, 5):
        n = month / wait
        function = n * (LAMBDA + MEMORY["pull"] * wait * GB_SECOND + LINE * LOGS)
        print(f"| waits {wait} s each time | {n:,.0f} | {n * API:.2f} | {function:.2f} | {n * SQS:.2f} | {n * API + function + n * SQS:.2f} |")
    for pause in (20, 60):
        n = month / pause
        function = n * (LAMBDA + seconds("pull", PULL_MS) + LINE * LOGS)
        print(f"| asks every {pause} s without waiting | {n:,.0f} | {n * API:.2f} | {function:.2f} | {n * SQS:.2f} | {n * API + function + n * SQS:.2f} |")
    n = month / 20
    print(f"| waits at its SQS queue, with an IAM role | {n:,.0f} | | | {n * SQS:.2f} | {n * SQS:.2f} |")

    print("\nThree newsrooms:\n\n| | " + " | ".join(NEWSROOMS) + " |\n|---|" + "---|" * len(NEWSROOMS))
    months = [newsroom(*size) for size in NEWSROOMS.values()]
    for name in months[0]:
        print(f"| {name} | {' | '.join(f'{month[name]:,.2f}' for month in months)} |")
    print(f"| **total** | {' | '.join(f'**{sum(month.values()):,.0f}**' for month in months)} |")

    print("\nThe archive:\n\n| a million messages | event | snapshot |\n|---|---|---|")
    print(f"| written | {' | '.join(dollars(sum(archive(kind, 10).values())) for kind in kinds)} |")
    print(f"| stored, a month | {' | '.join(dollars(ARCHIVED[kind] * STORED) for kind in kinds)} |")
    print(f"| restorable, a month | {' | '.join(dollars(ARCHIVED[kind] * RESTORABLE) for kind in kinds)} |")


if __name__ == "__main__":
    main()
