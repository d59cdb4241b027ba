"""What deploy/up will do with a stack, from what it finds in the account."""

import contextlib
import dataclasses
import shlex
import tomllib

from .release import minor_release
from .stack import EMPTY, Stack
from .tables import INDEXES, LeftTable, left_tables
from .tools import ROOT, DeployError

# A first deployment that failed, and was rolled back instead of deleted.
FAILED = ("ROLLBACK_COMPLETE", "ROLLBACK_FAILED")
# SAM creates it for its bucket. An interruption can leave it empty, and SAM then refuses to go on.
SAM_STACK = "aws-sam-cli-managed-default"
# With another value, deleting the stack would fail or leave the tables.
LEAVES_NOTHING = {
    "DataOnDeletion": "Delete",
    "DeletionProtection": "false",
    "ExistingTables": "false",
}


def sandbox_parameters() -> dict[str, str]:
    settings = tomllib.loads((ROOT / "samconfig.toml").read_text())
    overrides = settings["sandbox"]["deploy"]["parameters"]["parameter_overrides"]
    return dict(word.split("=", 1) for word in shlex.split(overrides)) | LEAVES_NOTHING


def as_words(parameters: dict[str, str]) -> str:
    return shlex.join(f"{name}={value}" for name, value in parameters.items())


@dataclasses.dataclass
class Plan:
    stack: Stack
    #: The values to send. An existing stack keeps its others.
    parameters: dict[str, str]
    #: The values of an existing stack; empty for a new one.
    deployed: dict[str, str] = dataclasses.field(default_factory=dict)
    has_failed_stack: bool = False
    has_empty_sam_stack: bool = False
    unused_tables: list[LeftTable] = dataclasses.field(default_factory=list)

    def value(self, name: str) -> str | None:
        """What a parameter will be, unless that is its default."""
        return self.parameters.get(name, self.deployed.get(name))

    @property
    def has_data(self) -> bool:
        return bool(self.deployed) or self.value("ExistingTables") == "true"

    @property
    def has_leftovers(self) -> bool:
        return self.has_failed_stack or self.has_empty_sam_stack or bool(self.unused_tables)

    def remove_leftovers(self) -> None:
        if self.has_failed_stack:
            self.stack.delete()
        # The question may have been open for long.
        sam_stack = Stack(self.stack.account, SAM_STACK)
        if self.has_empty_sam_stack and sam_stack.status() == EMPTY:
            sam_stack.delete()
        tables = left_tables(self.stack.account, self.stack.name) if self.unused_tables else []
        if all(table.is_unused for table in tables):
            for table in tables:
                table.delete()

    def describe(self, release: str) -> list[str]:
        name, lines = self.stack.name, []
        if self.has_failed_stack:
            lines.append(f"delete the stack {name}, whose first deployment has failed")
        if self.has_empty_sam_stack:
            lines.append(f"delete the empty stack {SAM_STACK}, which an interrupted run has left")
        for table in self.unused_tables:
            lines.append(f"delete the table {table.name}, which an earlier stack left unused")
        if self.deployed:
            lines.append(f"update the stack {name}, which keeps its data, parameters and tags")
            if (deployed := self.stack.release()) == release:
                lines.append(f"deploy this build of {release}, the release that the stack has")
            else:
                lines.append(f"replace its release {deployed} with {release}")
            if minor_release(deployed) < minor_release(release):
                lines[-1] += ". You cannot go back, so read CHANGELOG.md first"
        else:
            lines.append(
                f"create the stack {name} of release {release}: a public HTTP API, eleven "
                "functions with their IAM roles and logs, queues, a topic, a secret, alarms and a "
                "dashboard"
            )
            if self.has_data:
                lines.append(
                    f"continue with the data in the tables {name}-bus and {name}-archive. "
                    "Parameters that you do not give again get their defaults"
                )
            elif self.value("DataOnDeletion") == "Delete":
                lines.append("create two tables, which are deleted with the stack")
            else:
                lines.append("create two tables, which stay when the stack is deleted")
        changed = {k: v for k, v in self.parameters.items() if self.deployed.get(k) != v}
        before = {name: self.deployed[name] for name in changed if name in self.deployed}
        if changed:
            lines.append(f"set {as_words(changed)}")
        if before:
            lines[-1] += f", in place of {as_words(before)}"
        return lines


def make_plan(stack: Stack, given: dict[str, str], is_sandbox: bool) -> Plan:
    status, plan = stack.status(), Plan(stack, dict(given))
    plan.has_failed_stack = status in FAILED
    # A caller who deploys with --bucket may have no right to that stack.
    with contextlib.suppress(DeployError):
        plan.has_empty_sam_stack = Stack(stack.account, SAM_STACK).status() == EMPTY
    if status not in ("", EMPTY, *FAILED):
        plan.deployed = stack.parameters()
        if "ArchiveSettleSeconds" not in plan.deployed or "Prefix" in plan.deployed:
            raise DeployError(
                f"the stack {stack.name} exists, and is no bus that SAM has deployed\n"
                "Choose another name."
            )
    if is_sandbox:
        check_sandbox(plan)
        plan.parameters = ({} if plan.deployed else sandbox_parameters()) | given
    require_alarm_recipient(plan, is_sandbox)
    if plan.deployed or "ExistingTables" in given:
        return plan
    tables = left_tables(stack.account, stack.name)
    if all(table.is_unused for table in tables):
        plan.unused_tables = tables
    elif len(tables) == len(INDEXES) and plan.value("DataOnDeletion") != "Delete":
        plan.parameters["ExistingTables"] = "true"
    else:
        raise DeployError(
            f"cannot create {stack.name}: {' and '.join(table.name for table in tables)} "
            "may hold data. A sandbox needs new tables, and any other stack both or neither.\n"
            "Choose another name, or restore or delete the tables (docs/aws-recover.md)."
        )
    return plan


def require_alarm_recipient(plan: Plan, is_sandbox: bool) -> None:
    """The template has the same rule, but CloudFormation applies it only after the build."""
    if plan.value("AlarmEmail") or plan.value("AlarmTopicArn"):
        return
    if not is_sandbox:
        raise DeployError(
            f"the alarms of {plan.stack.name} would notify no one, not even of a refused kill\n"
            "Add AlarmEmail=ADDRESS or AlarmTopicArn=ARN, or AlarmEmail=none if you want that."
        )
    plan.parameters["AlarmEmail"] = "none"


def check_sandbox(plan: Plan) -> None:
    for name, needed in LEAVES_NOTHING.items():
        if plan.deployed.get(name, needed) != needed:
            raise DeployError(
                f"the stack {plan.stack.name} exists, and is no sandbox: it has "
                f"{name}={plan.deployed[name]}\nLeave out --sandbox, or choose another name."
            )
        if plan.parameters.get(name, needed) != needed:
            raise DeployError(f"a sandbox has {name}={needed}: leave out one of the two")
