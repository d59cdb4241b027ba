"""The steps of deploy/up, from the credentials to a delivered message."""

import argparse
import contextlib
import json
import os
import pathlib
import shlex
import shutil
import subprocess
import textwrap
import time

from . import build, tools
from .account import AWS_ERRORS, Account
from .logs import FunctionLogs
from .plan import Plan, make_plan
from .release import release_of_template
from .stack import Stack
from .stages import VendorStage, is_closed, vendor_stages
from .tools import DeployError

# SQS frees the name of a deleted queue after this many seconds.
QUEUE_NAME_DELAY = 60
# With fewer Lambda instances, waiting consumers can take them all.
ENOUGH_INSTANCES = 100
# The exit code of storybus for a file or a setting that it cannot use.
NOTHING_WAS_DONE = 2
AGAIN = "Correct that, and run the same command again."


def step(text: str) -> None:
    print(f"\n== {text}", flush=True)


def run(options: argparse.Namespace) -> None:
    account = Account(options.region, options.endpoint_url)
    builds = not (tools.IS_BUNDLE or options.build_dir)
    program = build.find_program(options.storybus)
    if builds or not program:
        build.check_compilers()
    if builds and os.environ.get("STORYBUS_CARGO") != "plain":
        tools.provide(tools.SAM, tools.BUILD)
    step(f"Looking at the account {account.id} in {account.region}")
    try:
        bring_up(options, Stack(account, options.name), program)
    except AWS_ERRORS as error:
        raise DeployError(f"a request to AWS failed: {error}\n{AGAIN}") from error


def bring_up(options: argparse.Namespace, stack: Stack, program: str | None) -> None:
    if stack.is_busy():
        print(f"waiting for CloudFormation: {stack.name} is {stack.status()}", flush=True)
        stack.wait()
    plan = make_plan(stack, dict(options.parameters), options.sandbox)
    source = (options.build_dir or tools.ROOT) / "template.yaml"
    # The deployment would refuse it too, but only after the builds and the question.
    stack.refuse_downgrade(source)
    refuse_to_replace_mapped_domain(plan)
    if stack.account.endpoint:
        plan.parameters.setdefault("EndpointUrl", stack.account.endpoint)
    file = options.credentials_file or default_credentials_file(plan)
    if not os.access(file.parent, os.W_OK):
        raise DeployError(f"cannot write {file}: give another --credentials-file")
    if not program:
        step("Building the program storybus: 5 minutes on two cores, the first time")
        program = build.build_program()
    # Leftovers would fail it, and are removed only after the question.
    if not (options.skip_preflight or plan.has_leftovers):
        preflight(program, plan)
    template = find_template(options.build_dir, plan)

    confirm(plan, release_of_template(source), file, options)
    if plan.has_leftovers:
        step("Removing what the earlier deployment has left")
        plan.remove_leftovers()
        if not options.skip_preflight:
            preflight(program, plan)
    if not plan.deployed:
        wait_for_queue_names(stack)
    if not plan.has_data and file.exists():
        # Never deleted: the file may be the only key to another bus.
        earlier = file.rename(file.with_name(f"{file.stem}.{int(time.time())}{file.suffix}"))
        print(f"the new bus gets a new operator, so {file} is now {earlier}")
    step("Deploying")
    try:
        stack.deploy(
            template,
            plan.parameters,
            tags=dict(options.tag),
            bucket=options.bucket,
            keeps_failed=options.in_rehearsal and not plan.deployed,
        )
    except DeployError as error:
        raise DeployError(f"{error}\n{AGAIN}") from error
    if plan.deployed and is_closed(stack):
        step(f"The bus {stack.name} is closed")
        print("Each stage of its API refuses every request. To open the bus, set ThrottleRate and")
        print("ThrottleBurst above 0.")
        return
    if plan.value("TruststoreUri"):
        step("Not sending a message: the API demands a client certificate, and storybus has none")
    else:
        step("Sending a message through the bus")
        check(program, plan, file, options)
    summarise(program, plan, file)


def visible_stages(stack: Stack) -> list[VendorStage]:
    """Only advice depends on them, so a role need not have cloudformation:ListImports."""
    with contextlib.suppress(DeployError, *AWS_ERRORS):
        return vendor_stages(stack)
    return []


def refuse_to_replace_mapped_domain(plan: Plan) -> None:
    """CloudFormation changes no export that is in use, and would roll the update back."""
    domain = plan.deployed.get("DomainName")
    if not domain or plan.value("DomainName") == domain:
        return
    stages = visible_stages(plan.stack)
    if mapped := [it.name for it in stages if it.stack.parameters()["MapDomain"] == "true"]:
        raise DeployError(
            f"cannot change DomainName: these stages are mapped to {domain}: {', '.join(mapped)}\n"
            "Remove them with deploy/stage, and create them again afterwards."
        )


def stage_command(stage: VendorStage, *words: str) -> str:
    """For a stack that Terraform or CDK manages, only a comment that names it."""
    if not stage.is_ours:
        return f"# the stack {stage.stack.name}, with the tool that has deployed it"
    account = stage.bus.account
    endpoint = ["--endpoint-url", account.endpoint] if account.endpoint else []
    command = [str(tools.ROOT / "deploy" / "stage"), stage.bus.name, stage.name, *words]
    return shlex.join([*command, *place(account), *endpoint])


def advise_on_stages(stages: list[VendorStage]) -> None:
    outdated = [
        stage
        for stage in stages
        if any(
            stage.stack.parameters()[name] != value
            for name, value in stage.inherited_parameters().items()
            # Another tool may have given the stage its own topic.
            if stage.is_ours or name == "MapDomain"
        )
    ]
    if outdated:
        print("\nThese vendors' stages lack the bus's domain or its alarm topic. Update them:\n")
        print("\n".join(f"  {stage_command(stage)}" for stage in outdated))


def default_credentials_file(plan: Plan) -> pathlib.Path:
    """A file of this stack alone, or the one that `storybus deploy-check` has written for it."""
    stack, plain = plan.stack, pathlib.Path("operator.json")
    own = pathlib.Path(f"operator.{stack.name}.{stack.account.id}.{stack.account.region}.json")
    if plan.deployed and plain.exists() and not own.exists():
        urls = (stack.outputs()["BaseUrl"], stack.own_url())
        if read_credentials(plain).get("base_url") in urls:
            return plain
    return own


def read_credentials(file: pathlib.Path) -> dict[str, object]:
    try:
        return dict(json.loads(file.read_text("utf-8-sig")))
    except (OSError, ValueError, TypeError) as error:
        raise DeployError(f"cannot read {file}: {error}\nMend it, or move it away.") from error


def storybus(program: str, plan: Plan, command: str, *words: str) -> int:
    line = [program, command, plan.stack.name, *words]
    return subprocess.run(line, env=plan.stack.account.env, stdin=subprocess.DEVNULL).returncode


def preflight(program: str, plan: Plan) -> None:
    step("Checking whether the account can take the stack")
    if storybus(program, plan, "deploy-preflight", *map("=".join, plan.parameters.items())):
        raise DeployError(f"the preflight found an obstacle. {AGAIN}")


def find_template(finished: pathlib.Path | None, plan: Plan) -> pathlib.Path:
    """Builds the functions if need be, and sets the parameter Architecture to that of the build."""
    wanted = plan.parameters.get("Architecture")
    if tools.IS_BUNDLE and not finished:
        template = tools.ROOT / "template.yaml"
        # The bundle's template allows only its own architecture.
        built = "arm64" if "AllowedValues: [arm64]" in template.read_text("utf-8") else "x86_64"
    else:
        directory = finished or build.BUILD_DIR
        if not finished:
            step("Building the functions: 10 minutes on two cores, the first time")
            endpoint, deployed = plan.stack.account.endpoint, plan.deployed.get("Architecture")
            usual = build.usual_architecture(endpoint, deployed)
            build.build_functions(directory, wanted or usual)
        template, built = directory / "template.yaml", build.architecture(directory)
    if wanted not in (None, built):
        raise DeployError(f"cannot deploy with Architecture={wanted}: the build is for {built}")
    plan.parameters["Architecture"] = built
    return template


def confirm(plan: Plan, release: str, file: pathlib.Path, options: argparse.Namespace) -> None:
    account, lines = plan.stack.account, plan.describe(release)
    if not plan.has_data:
        lines.append(f"create the first operator, and write its credentials to {file}")
    elif not file.exists():
        lines.append(
            f"create an operator, and write its credentials to {file}. "
            "To use one that you have, give --credentials-file"
        )
    elif options.new_operator:
        lines.append(f"create an operator, and replace the credentials in {file}")
    step(f"In the account {account.id} and the region {account.region}, this will")
    for line in lines:
        print(textwrap.fill(line, 100, initial_indent="- ", subsequent_indent="  "))
    if not plan.deployed:
        print("AWS charges for the stack, even without traffic: see docs/costs.md.")
    try:
        if not options.yes and input("Continue? [y/N] ").strip().lower() not in ("y", "yes"):
            raise DeployError("nothing was changed")
    except EOFError:
        raise DeployError("nothing was changed; --yes answers for a script") from None


def wait_for_queue_names(stack: Stack) -> None:
    """CloudFormation on the emulator does not meet this delay."""
    deleted_at = None if stack.account.endpoint else stack.newest().get("DeletionTime")
    # That is when the deletion began, and the queues went some minutes later.
    if deleted_at and time.time() - deleted_at.timestamp() < 15 * 60:
        print("waiting a minute, until SQS has freed the names of the deleted stack", flush=True)
        time.sleep(QUEUE_NAME_DELAY)


def check(program: str, plan: Plan, file: pathlib.Path, options: argparse.Namespace) -> None:
    url, words = plan.stack.own_url(), ["--credentials-file", str(file)]
    if options.new_operator or not file.exists():
        words.append("--new-operator")
    if file.exists() and not plan.deployed:
        # A stack that is created again over its tables has their operators, but a new address.
        credentials = read_credentials(file)
        if "execute-api" in str(credentials.get("base_url")):
            file.write_text(json.dumps(credentials | {"base_url": url}, indent=2))
    began = time.time()
    if code := storybus(program, plan, "deploy-check", "--url", url, *words):
        if code != NOTHING_WAS_DONE and not options.in_rehearsal:
            step("Reading the functions' errors and warnings, which takes up to a minute")
            logs = FunctionLogs(plan.stack.account, plan.stack.name)
            print(logs.after_failure(began), flush=True)
        raise DeployError(f"the stack is deployed, but its test failed. {AGAIN}")


def summarise(program: str, plan: Plan, file: pathlib.Path) -> None:
    stack, account = plan.stack, plan.stack.account
    outputs = stack.outputs()
    step(f"The bus {stack.name} is running")
    print(f"Release: {stack.release()}")
    print(f"URL: {stack.own_url() if account.endpoint else outputs['BaseUrl']}")
    if target := outputs.get("DomainTarget"):
        print(f"Its domain must be a CNAME of {target}.")
    email = None if plan.value("AlarmTopicArn") else plan.value("AlarmEmail")
    if email == "none":
        print("Alarms notify no one, not even of a refused kill. To get them by mail, run the")
        print("same command again with AlarmEmail=ADDRESS.")
    elif email and "AlarmEmail" in plan.parameters:
        print(f"Alarms reach {email} only after it has confirmed the mail from AWS.")
    advise_on_instances(account)
    stages = visible_stages(stack)
    advise_on_stages(stages)
    if file.exists():
        print("\nUse it as its operator. The last command prints a link into the console:\n")
        if os.sep in program and shutil.which("storybus") != program:
            directory = pathlib.Path(program).resolve().parent
            print(f'  export PATH={shlex.quote(str(directory))}:"$PATH"')
        print(f"  export STORYBUS_CREDENTIALS={shlex.quote(str(file.resolve()))}")
        print(f"  {shlex.quote(pathlib.Path(program).name)} console")
    is_deleted = plan.value("DataOnDeletion") == "Delete"
    print(f"\nRemove the stack{' with its data' if is_deleted else '; its tables stay'}:\n")
    for stage in stages:
        print(f"  {stage_command(stage, '--remove')}")
    remove = [shutil.which("sam") or "sam", "delete", "--stack-name", stack.name]
    endpoint = f"AWS_ENDPOINT_URL={shlex.quote(account.endpoint)} " if account.endpoint else ""
    print(f"  {endpoint}{shlex.join([*remove, *place(account)])}")


def place(account: Account) -> list[str]:
    """The flags that lead another tool of AWS to the same account."""
    profile = os.environ.get("AWS_PROFILE")
    # Keys in the environment win over that variable, but not over the flag.
    is_used = profile and account.session.get_credentials().method != "env"
    return ["--region", account.region, *(["--profile", str(profile)] if is_used else [])]


def advise_on_instances(account: Account) -> None:
    with contextlib.suppress(*AWS_ERRORS):
        limits = account.aws("lambda").get_account_settings()["AccountLimit"]
        if (instances := limits["ConcurrentExecutions"]) < ENOUGH_INSTANCES:
            request = "aws service-quotas request-service-quota-increase --service-code lambda"
            request += " --quota-code L-B99A9384 --desired-value 1000"
            print(f"\nThe account has {instances} Lambda instances, so about {instances // 2}")
            print(f"waiting consumers fit. With {instances}, publishing stops. Ask for more:\n")
            print(f"  {request} {shlex.join(place(account))}")
