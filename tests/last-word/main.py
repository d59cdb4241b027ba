"""Every consumer ends with the producer's last word, or the bus says who does not.

Each seed runs three producers, two of them with outboxes, the bus, and consumers with inboxes by
pull, push and SQS. One more consumer pulls batches, and has no inbox. The seed mixes edits and
kills with what people do to a bus. Every fifth seed has no faults, and has to end green. The seed
fixes the steps, but not how the processes interleave.

Each seed has a second part, in a workspace of its own: takedowns, while publishes are interrupted
and producers give up.
"""

import argparse
import collections
import contextlib
import shutil
import sys
import tempfile
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import verdict
from checks.programs import Failed
from deployments import LocalStack, OneMachine
from newsroom import Newsroom
from takedowns import Takedowns

# One without faults, one with restores that lose snapshots, and one that also erases stories.
SHORT_FORM = [0, 1, 8]
PARTS = {"newsroom": (Newsroom, verdict.judge), "takedowns": (Takedowns, Takedowns.judge)}


def try_seed(seed, deploy, part):
    """Returns what the seed has done, or None after a failure."""
    make, judge = PARTS[part]
    where = Path(tempfile.mkdtemp(prefix=f"last-word-{seed}-"))
    with contextlib.ExitStack() as running:
        bus = running.enter_context(deploy(where))
        newsroom = make(seed, bus, running)
        try:
            newsroom.work()
            judge(newsroom)
        except Exception as error:
            why = str(error) if isinstance(error, Failed) else traceback.format_exc()
            story = getattr(error, "story_id", None)
            steps = [it for about, it in newsroom.history if not story or about in (None, story)]
            title = f"{part}, seed {seed} FAILED, its files are in {where}"
            print(title, *steps, why, sep="\n  ", flush=True)
            return None
    shutil.rmtree(where)
    print(f"{part}, seed {seed} passed", flush=True)
    return newsroom.counts


def main():
    parser = argparse.ArgumentParser(prog="tests/last-word/run", description=__doc__)
    parser.add_argument("program", type=Path, help="the program storybus")
    parser.add_argument("--first", type=int, default=0, metavar="SEED", help="default: 0")
    parser.add_argument("--seeds", type=int, metavar="COUNT", help="default: the short form of CI")
    parser.add_argument(
        "--local-aws",
        type=Path,
        metavar="CREDENTIALS",
        help="use the stack of local-aws/up, which printed this file, and restore it once",
    )
    parser.add_argument("--part", choices=PARTS, help="default: both")
    options = parser.parse_args()
    program = options.program.resolve()
    if options.first and not options.seeds:
        parser.error("--first needs --seeds")
    seeds = range(options.first, options.first + options.seeds) if options.seeds else SHORT_FORM
    together = threading.Barrier(len(seeds))
    backups = []

    def deploy(where):
        if options.local_aws:
            return LocalStack(program, where, options.local_aws, together, backups)
        return OneMachine(program, where)

    parts = [options.part] if options.part else list(PARTS)
    runs = [(seed, part) for part in parts for seed in seeds]
    # A seed mostly waits. On the stack, no second part begins before the restore has ended.
    with ThreadPoolExecutor(len(seeds) if options.local_aws else 6) as threads:
        results = list(threads.map(lambda run: try_seed(run[0], deploy, run[1]), runs))
    counts = sum(filter(None, results), collections.Counter())
    print(", ".join(f"{count} {name}" for name, count in sorted(counts.items())))
    if failed := [run for run, result in zip(runs, results, strict=True) if result is None]:
        sys.exit(f"FAILED seeds: {failed}. Repeat one with --first SEED --seeds 1.")
    if options.seeds or options.part:
        return
    if not counts["rejected takedowns of archived stories"]:
        sys.exit("FAILED: no seed archives after a rejected kill. Add one to SHORT_FORM.")
    if not any(it["erasures"] and it["restores"] for it in results):
        sys.exit("FAILED: no seed has both an erasure and a restore. Add one to SHORT_FORM.")


if __name__ == "__main__":
    main()
