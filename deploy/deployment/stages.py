"""Vendors' own stages of a bus's API. Each is a stack of deploy/stage.yaml."""

import contextlib
import dataclasses
import importlib
import re

from .account import AWS_ERRORS
from .stack import Json, Stack
from .tools import ROOT, DeployError

TEMPLATE = ROOT / "deploy" / "stage.yaml"
USUAL = "$default"


def check_name(name: str) -> None:
    """CloudFormation would refuse it too, but would name the parameter instead of the stage."""
    template = importlib.import_module("samcli.yamlhelper").yaml_parse(TEMPLATE.read_text("utf-8"))
    parameter = template["Parameters"]["Name"]
    if not re.fullmatch(parameter["AllowedPattern"], name):
        rule = parameter["ConstraintDescription"]
        raise DeployError(f"cannot name a stage {name!r}: the name {rule}")


def api_of(bus: Stack) -> str:
    if not (api := bus.outputs().get("ApiId")):
        raise DeployError(
            f"found no bus {bus.name} in {bus.account.region}\n"
            "Check the stack's name, --region and --profile."
        )
    return api


def prefix_of(bus: Stack) -> str:
    """What the names of the bus's resources begin with."""
    return bus.parameters().get("Prefix", bus.name)


def usual_url(bus: Stack) -> str:
    return bus.own_url() if bus.account.endpoint else bus.outputs()["BaseUrl"]


def gateway_stages(bus: Stack) -> dict[str, Json]:
    """All stages of the API by their names, also those that were made by hand."""
    found = bus.account.search("apigatewayv2", "get_stages", "Items[]", ApiId=api_of(bus))
    return {stage["StageName"]: stage for stage in found}


def is_closed(bus: Stack) -> bool:
    parameters = bus.parameters()
    return not any(float(parameters[name]) for name in ("ThrottleRate", "ThrottleBurst"))


def describe_limits(stage: Json) -> str:
    settings = stage.get("DefaultRouteSettings", {})
    rate, burst = settings.get("ThrottlingRateLimit"), settings.get("ThrottlingBurstLimit")
    if rate is None or burst is None:
        return "no limit of its own"
    if rate or burst:
        return f"rate {rate:g}, burst {burst}"
    # `storybus restore-stack` saves the limits there.
    is_saved = stage.get("StageVariables", {}).get("storybus_saved_rate")
    return "closed by a restore" if is_saved else "closed"


@dataclasses.dataclass(frozen=True)
class VendorStage:
    bus: Stack
    name: str
    stack: Stack

    @classmethod
    def of(cls, bus: Stack, name: str) -> VendorStage:
        """The stage may not exist yet."""
        check_name(name)
        api_of(bus)
        return cls(bus, name, Stack(bus.account, f"{prefix_of(bus)}-stage-{name}"))

    @property
    def is_ours(self) -> bool:
        """Whether deploy/stage has named the stack, and not Terraform or CDK."""
        return self.stack.name == f"{prefix_of(self.bus)}-stage-{self.name}"

    def inherited_parameters(self) -> dict[str, str]:
        outputs = self.bus.outputs()
        return {
            "Bus": prefix_of(self.bus),
            "Name": self.name,
            "MapDomain": str("Domain" in outputs).lower(),
            "AlarmTopicArn": outputs.get("AlarmTopic", ""),
        }

    def deployed_parameters(self) -> dict[str, str]:
        """Empty for a new stage. Refuses a stack or a stage that this command has not made."""
        self.stack.wait()
        deployed = self.stack.parameters()
        is_other = (deployed.get("Bus"), deployed.get("Name")) != (prefix_of(self.bus), self.name)
        if self.stack.status() and is_other:
            raise DeployError(
                f"the stack {self.stack.name} exists, and is no stage of {self.bus.name}\n"
                "Choose another name."
            )
        if not deployed and self.name in gateway_stages(self.bus):
            raise DeployError(
                f"the stage {self.name} exists, and deploy/stage has not made it\n"
                "Change it with the tool that has made it, or delete it there first."
            )
        return deployed

    def check_bus(self) -> None:
        if not any("ExportName" in output for output in self.bus.describe()["Outputs"]):
            raise DeployError(
                f"the bus {self.bus.name} has release {self.bus.release()}, which has no stages "
                "for vendors\nUpgrade it first: docs/aws-operate.md#upgrade."
            )
        # As for the program, the sweep's schedule tells of a restore, if the caller may read it.
        with contextlib.suppress(*AWS_ERRORS):
            name = f"{prefix_of(self.bus)}-sweep"
            if self.bus.account.aws("scheduler").get_schedule(Name=name)["State"] == "DISABLED":
                raise DeployError(
                    "a restore has stopped the traffic, and would lose what an open stage accepts\n"
                    "Finish `storybus restore-stack`, or give it up with --abort."
                )

    def deploy(self, rate: int | None, burst: int | None, closes: bool | None = None) -> None:
        """Creates or updates the stage. What is `None` keeps its value."""
        self.check_bus()
        deployed = self.deployed_parameters()
        given = {"Rate": rate, "Burst": burst, "Closed": closes}
        parameters = deployed | self.inherited_parameters()
        parameters |= {name: str(it).lower() for name, it in given.items() if it is not None}
        if not {"Rate", "Burst"} <= parameters.keys():
            creation = "To create it, give --rate and --burst."
            advice = creation if closes is None else "Check the name."
            raise DeployError(f"{self.describe_absence()}\n{advice}")
        request = {
            "StackName": self.stack.name,
            "TemplateBody": TEMPLATE.read_text("utf-8"),
            "Parameters": [{"ParameterKey": k, "ParameterValue": v} for k, v in parameters.items()],
            "Tags": self.bus.describe().get("Tags", []),
        }
        cloudformation = self.bus.account.aws("cloudformation")
        try:
            if deployed:
                cloudformation.update_stack(**request)
            else:
                cloudformation.create_stack(**request, OnFailure="DELETE")
        except AWS_ERRORS as error:
            if "No updates are to be performed" in str(error):
                return
            raise
        print(f"waiting for CloudFormation: {self.stack.name}", flush=True)
        self.stack.wait()
        if self.stack.status() not in ("CREATE_COMPLETE", "UPDATE_COMPLETE"):
            raise DeployError(
                f"cannot deploy the stage {self.name}. "
                f"CloudFormation's first error: {self.stack.first_error()}"
            )

    def remove(self) -> str:
        """Returns what to tell the operator."""
        if not self.deployed_parameters():
            raise DeployError(f"nothing was changed: {self.describe_absence()}")
        self.stack.delete()
        return f"removed the stage {self.name}. Its vendor must now use {usual_url(self.bus)}"

    def describe_absence(self) -> str:
        """Names the other stages, because the name may be a typo."""
        others = ", ".join(sorted(gateway_stages(self.bus).keys() - {USUAL})) or "none"
        return f"the bus {self.bus.name} has no stage {self.name}. Its stages: {others}"

    def own_url(self) -> str:
        """The base URL at the API's own address."""
        root = self.bus.own_url().removesuffix("v1/").removesuffix(f"{USUAL}/")
        return f"{root}{self.name}/v1/"

    def url(self) -> str:
        return self.own_url() if self.bus.account.endpoint else self.stack.outputs()["BaseUrl"]

    def describe(self) -> str:
        stage = gateway_stages(self.bus).get(self.name)
        if not stage:
            raise DeployError(
                f"the stage {self.name} was deleted by hand\nRun --remove, and create it again."
            )
        lines = [
            f"The stage {self.name}: {describe_limits(stage)}",
            f"URL: {self.url()}",
            f"For a producer with an IAM role: {self.stack.outputs()['IamPublishArn']}",
        ]
        if (saved := self.stack.parameters())["Closed"] == "true":
            lines.append(f"--open gives it rate {saved['Rate']}, burst {saved['Burst']}.")
        if is_closed(self.bus):
            lines.append("It refuses every request while the bus has ThrottleRate=0.")
        if self.bus.parameters().get("BaseUrl"):
            lines.append("For a URL next to the bus's BaseUrl, see docs/aws-stages.md#domains.")
        return "\n".join(lines)


def vendor_stages(bus: Stack) -> list[VendorStage]:
    """The stages of deploy/stage.yaml, whichever tool has deployed them."""
    export = {"ExportName": f"{prefix_of(bus)}:ApiId"}
    try:
        names = bus.account.search("cloudformation", "list_imports", "Imports[]", **export)
    except AWS_ERRORS as error:
        # This is also the answer for an export that no stack imports.
        if "ValidationError" in str(error):
            return []
        raise
    stacks = [Stack(bus.account, name) for name in sorted(names)]
    found = [(stack, stack.parameters()) for stack in stacks]
    return [VendorStage(bus, it["Name"], stack) for stack, it in found if "MapDomain" in it]


def describe_all(bus: Stack) -> str:
    stages = gateway_stages(bus)
    urls = {stage.name: stage.url() for stage in vendor_stages(bus)}
    urls[USUAL] = usual_url(bus)
    rows = [(name, describe_limits(stage)) for name, stage in sorted(stages.items())]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = [
        f"{name:{widths[0]}}  {limits:{widths[1]}}  {urls.get(name, 'made by hand')}"
        for name, limits in rows
    ]
    if is_closed(bus):
        lines.append("Every stage refuses requests, because the bus has ThrottleRate=0.")
    return "\n".join(lines)
