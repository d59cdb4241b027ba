"""Tests the stack of local-aws/up against the limits of AWS's control plane.

  first-day   with ten instances, deploy/up from the bundle fails in Setup and then succeeds; every
              command of an operator works
  deployment  the preflight foresees failures, and a stack works with a KMS key
  rehearsal   deploy/rehearse reports a failed deployment; with --long, it runs to its end
  denied      deploy/up names a missing permission; with --long, rehearsals do for five services
  restore     a restore closes every stage, is killed after each step and ends well; a stack
              without tables is deleted
  restores    through a seeded sequence of finished and aborted restores, the bus knows its backup
  held        after a restore, producers and consumers wait until changes and erasures are repeated
  plain       without further flags, jobs end with the newest snapshots, an erased story takes no
              event, and a login has no more rights than it was given
  replay      a replay of more than 16 invocations delivers each message once and in order
  recursion   without `RecursiveLoop: Allow`, Lambda stops such a replay
  push        an endpoint that is away gets every message once and in order when it is back
  catch-up    a push consumer gets the instances of its `push_concurrency`, if the account has them
  takedowns   a kill that a consumer cannot get comes blank, and a lost one moves the alarm
  notices     the sweep posts signed notices, and an address that fails becomes a warning
  oauth2      pushes have tokens, and a failing token endpoint makes no dead letter
  backlog     a relay's backlog arrives once, in order, and with its trace contexts
  health      refusals, slow consumers, dead letters and failing pushes reach `status` and alarms;
              the commands that alarms name bring a missed kill to its consumer; needs jq
  reader      disabling a consumer denies its role, even if that role's own policy allows a receive
  stages      a vendor floods its stage of deploy/stage, and no other producer gets a 429
  stage-stack such a stage follows its bus to a domain, closes with it, and is removed before it
  late-retry  a retry that the topic has forgotten is not delivered again
  retention   a receive lasts 12 hours at most, and messages and dead letters 14 days; a planned
              story's last snapshot outlasts the archive
  teardown    deleting a stack with 50 consumers leaves no queue, topic, alarm or mapping

All drills run by default, in this order. `late-retry` and `retention` move the emulator's clock,
with libfaketime. The teardown deletes the local stack: run local-aws/down afterwards.

Three more drills run only when they are named, as the nightly jobs do:

  upgrade     the guide's upgrade from the bundle keeps parameters, resources and messages;
              the bundle's template for Terraform and CDK works too
  terraform   the bundle's example with OpenTofu: apply, plan, upgrade and destroy; needs micromamba
  cdk         the bundle's example with CDK: bootstrap, deploy, upgrade and destroy; needs Node.js

With --long, the replay takes 30 minutes, the endpoint is away for an hour, the first day includes
profiles, a sandbox and the tables of a deleted stack, deployments really fail, and `health` follows
the advice of more alarms.
"""

import argparse
import os
import pathlib
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from . import (
    backlog,
    catch_up,
    denied,
    deployment,
    examples,
    first_day,
    health,
    held_restore,
    late_retry,
    plain,
    push,
    reader,
    rehearsal,
    replay,
    restore,
    restore_sequence,
    retention,
    stage_stack,
    stages,
    takedowns,
    teardown,
    upgrade,
    vendors,
)
from .checks import Failure
from .stack import Stack, local

DRILLS = ["first-day", "deployment", "rehearsal", "denied", "restore", "restores", "held"]
DRILLS += ["plain"]
DRILLS += ["takedowns", "notices", "oauth2", "backlog"]
DRILLS += ["replay", "recursion", "push", "catch-up", "health", "reader", "stages", "stage-stack"]
DRILLS += ["late-retry", "retention", "teardown"]
ON_REQUEST = ["upgrade", "terraform", "cdk"]


def run_drill(name: str, drill: Callable[[Stack], str], stack: Stack) -> None:
    began = time.monotonic()
    try:
        result = drill(stack)
    except Failure as failure:
        sys.exit(f"{name}: FAILED: {failure}\nThe emulator's log is in {local.HOME}.")
    print(f"{name}: {result} ({time.monotonic() - began:.0f} s)", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="local-aws/drill",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("drills", nargs="*", metavar="DRILL")
    parser.add_argument("--skip", nargs="+", default=[], metavar="DRILL", help="leave these out")
    parser.add_argument("--long", action="store_true", help="run the drills at full size")
    parser.add_argument(
        "--credentials-file",
        type=pathlib.Path,
        default=local.HOME / "credentials.json",
        help="read the operator from this file of local-aws/up",
    )
    parser.add_argument(
        "--upgrade-from",
        type=pathlib.Path,
        metavar="DIRECTORY",
        help="begin the upgrade with this unpacked bundle, or checkout after `sam build`",
    )
    options = parser.parse_args()
    if unknown := {*options.drills, *options.skip} - {*DRILLS, *ON_REQUEST}:
        parser.error(f"no such drill: {', '.join(sorted(unknown))}")
    state = local.running() or sys.exit("drill: no local stack runs\nStart one with local-aws/up.")
    if "STORYBUS_IN_VENV" not in os.environ:
        # SAM's virtual environment has boto3, and these variables lead only to the emulator.
        python = local.environment() / "bin" / "python"
        env = {**local.env(state["address"]), "STORYBUS_IN_VENV": "1"}
        os.execve(python, [python, "-m", "drills", *sys.argv[1:]], env)

    stack = Stack(local.STACK, state["address"], options.credentials_file)
    drills: dict[str, Callable[[Stack], str]] = {
        "first-day": lambda stack: first_day.run(stack, options.long),
        "deployment": deployment.long if options.long else deployment.short,
        "upgrade": lambda stack: upgrade.run(stack, options.upgrade_from),
        "rehearsal": lambda stack: rehearsal.run(stack, options.long),
        "denied": lambda _: denied.run(options.long),
        "restore": restore.run,
        "restores": lambda stack: restore_sequence.run(stack, options.long),
        "held": lambda stack: held_restore.run(stack, options.long),
        "plain": plain.run,
        "replay": replay.long if options.long else replay.short,
        "recursion": replay.stopped,
        "push": push.long if options.long else push.short,
        "catch-up": catch_up.run,
        "takedowns": lambda stack: takedowns.run(stack, options.long),
        "notices": vendors.notices,
        "oauth2": vendors.oauth2,
        "backlog": backlog.run,
        "health": lambda stack: health.run(stack, options.long),
        "reader": reader.run,
        "stages": stages.run,
        "stage-stack": stage_stack.run,
        "late-retry": late_retry.run,
        "retention": retention.run,
        "teardown": teardown.run,
        "terraform": examples.terraform,
        "cdk": examples.cdk,
    }
    order = ON_REQUEST + DRILLS
    if options.long:
        # It moves the clock too, and the earlier drills compare the emulator's time with ours.
        order.remove("deployment")
        order.insert(order.index("late-retry"), "deployment")
    with ThreadPoolExecutor() as pool:
        background = None
        for name in sorted(set(options.drills or DRILLS) - set(options.skip), key=order.index):
            # It has its own emulator. Its long form uses boto3's session, which is not thread-safe.
            if name == "denied" and not options.long:
                background = pool.submit(run_drill, name, drills[name], stack)
            else:
                run_drill(name, drills[name], stack)
        if background:
            background.result()


if __name__ == "__main__":
    main()
