"""Steps of the rehearsal, with answers of AWS that the emulator never gives.

Run this with SAM's Python. Its clock is fake, and no request leaves the process.
"""

import itertools
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

import boto3
import local
from botocore.stub import ANY, Stubber

sys.path.insert(0, str(local.ROOT / "deploy"))
from deployment.tools import DeployError
from rehearsal import assumptions
from rehearsal.parameters import check_parameters
from rehearsal.sandbox import NotTriedError, StepError

ARN = "arn:aws:iam::111122223333:role/trial"


class RehearsalSteps(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch.dict("os.environ", local.env(), clear=True))
        self.enterContext(mock.patch("time.sleep"))
        self.enterContext(mock.patch("time.monotonic", itertools.count(step=1000).__next__))
        self.stubs = {}
        self.sandbox = mock.Mock(endpoint=None, region="eu-west-1")
        self.sandbox.name = "rehearsal-1"
        self.sandbox.aws = lambda service: self.stub(service).client

    def stub(self, service):
        if service not in self.stubs:
            client = boto3.client(service, endpoint_url="http://127.0.0.1:1")
            self.stubs[service] = self.enterContext(Stubber(client))
            self.addCleanup(self.stubs[service].assert_no_pending_responses)
        return self.stubs[service]

    def answer(self, service, operation, **response):
        self.stub(service).add_response(operation, response)

    def simulate(self, *results):
        self.answer("lambda", "get_function_configuration", Role=ARN)
        self.answer("dynamodb", "describe_table", Table={"TableArn": ARN})
        region = {"ContextKeyName": "aws:RequestedRegion", "ContextKeyType": "string"}
        request = dict.fromkeys(["PolicySourceArn", "ActionNames", "ResourceArns"], ANY)
        request["ContextEntries"] = [ANY, region | {"ContextKeyValues": ["eu-west-1"]}]
        for decision, by_organization in results:
            result = {"EvalActionName": "dynamodb:PutItem", "EvalDecision": decision}
            if by_organization is not None:
                result["OrganizationsDecisionDetail"] = {"AllowedByOrganizations": by_organization}
            response = {"EvaluationResults": [result]}
            self.stub("iam").add_response("simulate_principal_policy", response, request)
        assumptions.protected_keys(self.sandbox)

    def test_only_the_policy_of_the_stack_can_fail_protected_keys(self):
        self.simulate(("allowed", None), ("explicitDeny", None))
        self.simulate(("allowed", True), ("explicitDeny", False))
        self.assertRaises(NotTriedError, self.simulate, ("explicitDeny", False))
        self.assertRaises(StepError, self.simulate, ("implicitDeny", True))
        self.assertRaises(StepError, self.simulate, ("allowed", True), ("allowed", True))

    def fail_change_sets(self, *reasons):
        self.sandbox.stack.parameters = dict
        self.answer("cloudformation", "get_template", TemplateBody="Resources:")
        self.answer("s3", "put_object")
        for why in reasons:
            self.answer("cloudformation", "create_change_set")
            for _ in range(2):
                failed = {"Status": "FAILED", "StatusReason": why}
                self.answer("cloudformation", "describe_change_set", **failed)
            self.answer("cloudformation", "delete_change_set")
        assumptions.deletion_policies(self.sandbox)

    def test_an_empty_change_set_is_valid_in_both_wordings(self):
        without_transform = "The submitted information didn't contain changes."
        self.fail_change_sets(without_transform, "No updates are to be performed.")
        self.assertRaises(StepError, self.fail_change_sets, "Template format error")

    def create_queue(self):
        self.answer("sqs", "create_queue", QueueUrl="queue")
        self.answer("sqs", "get_queue_attributes", Attributes={"QueueArn": ARN})

    def test_drop_metric_reports_each_result(self):
        for drops, said in [(1, "has dropped"), (0, "no drop"), (None, "has refused")]:
            self.answer("sns", "create_topic", TopicArn=ARN)
            self.create_queue()
            self.answer("sns", "subscribe")
            if drops is None:
                self.stub("sns").add_client_error("publish", "InvalidParameter")
            else:
                self.answer("sns", "publish")
                self.answer("cloudwatch", "get_metric_statistics", Datapoints=[{"Sum": drops}])
            self.assertIn(said, assumptions.drop_metric(self.sandbox))

    def test_time_of_move_reports_each_form_of_the_number(self):
        # The first two are those of a message after and before its move, as recorded on AWS.
        for number, said in [
            ("18904783699984623616", "the time of the move"),
            ("18904783699170543616", "another form"),
            (str(2**64 + 18904783699984623616), "the time of the move"),
            (str(2**64 + 18904783699170543616), "another form"),
            ("7", "another form"),
        ]:
            self.create_queue()
            self.answer("sqs", "create_queue", QueueUrl="source")
            self.answer("sqs", "send_message")
            self.answer("sqs", "receive_message")
            attributes = {"SentTimestamp": "1789217286957", "SequenceNumber": number}
            self.answer("sqs", "receive_message", Messages=[{"Attributes": attributes}])
            self.assertIn(said, assumptions.time_of_move(self.sandbox))

    def test_only_parameters_that_cannot_work_are_refused(self):
        self.answer("apigatewayv2", "get_domain_name", DomainName="bus.example.org")
        for name, refused, usable in [
            ("TruststoreUri", "s3://bucket/file", ""),
            ("Push", "false", "true"),
            ("ThrottleBurst", "0", "100"),
            ("DomainName", "bus.example.org", ""),
        ]:
            with self.assertRaisesRegex(DeployError, f"Leave {name} out"):
                check_parameters(self.sandbox, {name: refused})
            check_parameters(self.sandbox, {name: usable})
        self.stub("apigatewayv2").add_client_error("get_domain_name", "NotFoundException")
        check_parameters(self.sandbox, {"DomainName": "trial.example.org"})


class FailedBuild(unittest.TestCase):
    def build_with(self, version):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        cargo = pathlib.Path(folder, "cargo")
        cargo.write_text(f'#!/bin/sh\necho cargo {version}\n[ "$2" != build ]\n')
        cargo.chmod(0o700)
        env = {"PATH": folder + os.pathsep + os.defpath, "CARGO_TARGET_DIR": folder}
        command = [sys.executable, local.ROOT / "functions/build", "PublishFunction", folder]
        return subprocess.run(command, env=env, capture_output=True, text=True).stderr

    def test_it_names_the_tested_rust_to_users_of_another(self):
        said = self.build_with("9.9.0")
        self.assertRegex(said, r"rustup toolchain install 1\.\d+ --target aarch64")
        said = self.build_with(said.rpartition("RUSTUP_TOOLCHAIN=")[2].strip() + ".0")
        self.assertIn("cargo failed", said)
        self.assertNotIn("rustup", said)


if __name__ == "__main__":
    unittest.main()
