#!/usr/bin/env python3
"""Simulates a growing load on one stack, and lists the quotas of AWS in the order it reaches them.

This is a model of averages, and it calls no service. docs/growth.md explains the result.

Assumptions:
- The workspace of rank n publishes in proportion to 1 / n^skew. Messages arrive at random
  (Poisson). By default they have 3.8 kB, and one in four is a snapshot. There are no retries and
  no replays.
- A workspace has one producer. Its busiest correlation id has a tenth of its messages.
- Every consumer gets every message. A consumer over HTTP behaves as the libraries do: it keeps one
  receive waiting for up to 20 s, and receives and acknowledges each message alone.
- Lambda spreads requests evenly over its instances, and each instance has its own cache.
- A partition key of DynamoDB stays in one partition. DynamoDB may split a busy key range later.
- The stack is alone in its account and region, and all quotas have their defaults.
- The durations of the functions and the prices are those of costs.py.
"""

import argparse
import bisect
import dataclasses
import math

import costs

ARCHIVE_BATCH, ARCHIVE_SECONDS = 10, 0.1  # including Lambda's receive and delete
CACHE_SECONDS = 60  # GrantsSeconds
ARCHIVE_SHARDS = 8  # crates/aws/src/ports/archive/place.rs
SWEEP_SECONDS = 0.11  # for a workspace: one query, and the pause between two topics

# Sources of the quotas, below https://docs.aws.amazon.com/:
#   lambda/latest/dg/gettingstarted-limits.html
#   apigateway/latest/developerguide/limits.html
#   amazondynamodb/latest/developerguide/on-demand-capacity-mode.html
#   general/latest/gr/sns.html
#   AWSSimpleQueueService/latest/SQSDeveloperGuide/quotas-messages.html
REQUESTS_PER_INSTANCE = 10  # a second; Lambda allows ten times its concurrency
# Publishes a second to SNS FIFO, and sends a second to one SQS FIFO queue. These differ by region
# and come from secondary sources: check yours in Service Quotas.
REGIONS = {
    "us-east-1": (30_000, 70_000),
    "eu-west-1": (9_000, 70_000),
    "eu-central-1": (3_000, 18_000),
    "smallest": (3_000, 2_400),
}


@dataclasses.dataclass(frozen=True)
class Load:
    """What the clients of a stack do."""

    workspaces: int
    publishes: int
    http_consumers: int
    skew: float
    region: str
    kilobytes: float
    snapshots: float

    def mix(self) -> dict[str, float]:
        """The share of each kind of message."""
        return {"event": 1 - self.snapshots, "snapshot": self.snapshots}

    def rates(self) -> list[float]:
        """The publishes a second of each workspace, the busiest first."""
        weights = [math.pow(rank, -self.skew) for rank in range(1, self.workspaces + 1)]
        total = sum(weights)
        return [self.publishes * weight / total for weight in weights]


@dataclasses.dataclass(frozen=True)
class Usage:
    """How much of a quota a load needs, and what an operator does if that is too much."""

    name: str
    needed: float
    quota: int
    remedy: str


def receives(rate: float) -> float:
    """The receives a second of one consumer: one for each message, and those that end empty."""
    if rate < 1e-9:
        return 1 / costs.WAIT_SECONDS
    return rate / -math.expm1(-rate * costs.WAIT_SECONDS)


def pull_instances(rate: float) -> float:
    """The Lambda instances of one consumer, for its receives and for its acknowledgements."""
    busy = rate * costs.PULL_MS / 1000
    return max(busy, 1) + busy


def cache_misses(requests: list[float], busy: float) -> float:
    """The reads a second of a function's instances, given the requests for each cached item."""
    instances = max(busy, sum(requests) / REQUESTS_PER_INSTANCE, 1)
    return sum(rate / (1 + rate / instances * CACHE_SECONDS) for rate in requests)


def per_publish(load: Load, what: str) -> float:
    """The average milliseconds or read units of a publish."""
    return sum(share * costs.PUBLISH[kind][what] for kind, share in load.mix().items())


def usages(load: Load) -> list[Usage]:
    """What a load needs of each quota. Rates are per second."""
    rates, total, each = load.rates(), load.publishes, load.http_consumers
    pulls = [receives(rate) + rate for rate in rates]
    busiest_route = max(total, each * sum(map(receives, rates)))
    requests = total + each * sum(pulls)
    pulling = each * sum(map(pull_instances, rates))
    publishing = total * per_publish(load, "ms") / 1000
    archiving = total / ARCHIVE_BATCH * ARCHIVE_SECONDS
    # A request reads its client and its workspace. All workspaces share one partition key.
    producer_reads = cache_misses(rates, publishing)
    workspace_reads = producer_reads + cache_misses([each * n for n in pulls], pulling)
    snapshots = [rate * load.snapshots for rate in rates]
    erasure_reads = workspace_reads - producer_reads  # a pull caches them with the workspace
    workspace_reads += cache_misses(snapshots, archiving)  # for their retention
    client_reads = producer_reads + cache_misses(pulls * each, pulling)
    reads = total * per_publish(load, "reads") + workspace_reads + client_reads + erasure_reads
    size = costs.Size(load.kilobytes)
    writes = total * sum(share * size.publish_writes(kind) for kind, share in load.mix().items())
    archived = total * size.item_writes + sum(snapshots) * size.last_snapshot_writes
    shard = rates[0] * size.item_writes / ARCHIVE_SHARDS
    sns, sqs = REGIONS[load.region]
    quota, stacks, warm = "raise the quota", "use several stacks", "warm the table"
    return [
        Usage("Lambda instances", pulling + publishing + archiving, 1_000, f"read SQS, or {quota}"),
        Usage("Lambda requests", requests, 1_000 * REQUESTS_PER_INSTANCE, quota),
        Usage("requests of one route", busiest_route, 500, "raise `ThrottleRate`"),
        Usage("API Gateway requests", requests, 10_000, quota),
        # Reads and writes share the capacity of a new table: 12,000 reads or 4,000 writes.
        Usage("new bus table, in write units", writes + reads / 3, 4_000, warm),
        Usage("new archive table, in write units", archived + total / 3, 4_000, warm),
        Usage("write units of the bus table", writes, 40_000, quota),
        Usage("read units of the bus table", reads, 40_000, quota),
        Usage("reads of the workspaces' partition", workspace_reads, 3_000, stacks),
        Usage("writes of an archive partition", shard, 1_000, "split the workspace"),
        Usage("writes for a producer with a `rate`", 2 * rates[0], 1_000, "remove its `rate`"),
        Usage("SNS FIFO publishes", total, sns, f"{quota}, or use another region"),
        Usage("SNS FIFO topics", load.workspaces, 1_000, f"{quota}, or use another account"),
        Usage("messages of a correlation id", rates[0] / 10, 300, "use more correlation ids"),
        Usage("sends to the archive's queue", total, sqs, stacks),
        Usage("instances of the archive", archiving, 50, "raise `MaximumConcurrency`"),
        Usage("seconds of a sweep", load.workspaces * SWEEP_SECONDS, 300, stacks),
    ]


def reached_at(load: Load, index: int) -> int | None:
    """The publishes a second at which a growing load first reaches a quota, if it does."""

    def reached(publishes: int) -> bool:
        usage = usages(dataclasses.replace(load, publishes=publishes))[index]
        return usage.needed >= usage.quota

    # Busy consumers wait less, so a need can fall again: step forward before bisecting.
    previous = 0
    for publishes in (load.publishes * step // 20 for step in range(21)):
        if reached(publishes):
            return bisect.bisect_left(range(publishes), True, lo=previous, key=reached)
        previous = publishes
    return None


def print_quotas(load: Load) -> None:
    print("Quotas:\n")
    print(f"| quota | default | needed at {load.publishes:,} | reached at | what to do |")
    print("|---|---|---|---|---|")
    rows = [(reached_at(load, index), usage) for index, usage in enumerate(usages(load))]
    for at, usage in sorted(rows, key=lambda row: (row[0] is None, row[0] or 0)):
        end = "| |" if at is None else f"{at:,} | {usage.remedy} |"
        print(f"| {usage.name} | {usage.quota:,} | {usage.needed:,.0f} | {end}")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--workspaces", type=int, default=1_000)
    parser.add_argument("--publishes", type=int, default=5_000, help="a second, of all workspaces")
    parser.add_argument("--http-consumers", type=int, default=1, help="of each workspace")
    parser.add_argument("--skew", type=float, default=1, help="0 makes all workspaces equal")
    parser.add_argument("--region", choices=REGIONS, default="eu-central-1")
    parser.add_argument("--kilobytes", type=float, default=3.8, help="of a message")
    parser.add_argument("--snapshots", type=float, default=0.25, help="their share, 0 to 1")
    load = Load(**vars(parser.parse_args()))
    if load.workspaces < 1 or min(load.publishes, load.http_consumers, load.skew) < 0:
        parser.error("there must be a workspace, and no number may be negative")
    if not (0 < load.kilobytes <= 240 and 0 <= load.snapshots <= 1):
        parser.error("a message has up to 240 kilobytes, and a share is from 0 to 1")
    print_quotas(load)


if __name__ == "__main__":
    main()
