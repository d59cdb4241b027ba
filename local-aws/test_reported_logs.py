"""The logs in a rehearsal's report, where CloudWatch differs from the emulator.

Run this with SAM's Python. Its clock is fake, and no request leaves the process.
"""

import json
import pathlib
import re
import sys
import tempfile
import time
import unittest
from unittest import mock

import boto3
import local
from botocore.exceptions import ClientError

sys.path.insert(0, str(local.ROOT / "deploy"))
from deployment import logs
from rehearsal import report

DENIAL = "arn:aws:sts::111122223333:assumed-role/a is not authorized to perform: SNS:CreateTopic"


def line(error, level="ERROR", **fields):
    return json.dumps({"level": level, "fields": {"message": "failed", "error": error, **fields}})


class ReportedLogs(unittest.TestCase):
    def setUp(self):
        self.now = 0
        self.pages = lambda: [[]]
        clock = mock.Mock(monotonic=lambda: self.now, time=time.time, sleep=self.sleep)
        self.enterContext(mock.patch.object(logs, "time", clock))
        self.enterContext(mock.patch.object(report, "say"))
        self.enterContext(mock.patch.dict("os.environ", local.env(), clear=True))
        self.enterContext(mock.patch("botocore.client.BaseClient._make_api_call", self.answer))
        account = mock.Mock(session=boto3.Session(), endpoint="http://127.0.0.1")
        self.sandbox = mock.Mock(account=account, secrets={"horse-battery"})
        self.file = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "report")
        self.report = report.Report(self.file, self.sandbox)

    def sleep(self, seconds):
        self.now += seconds

    def answer(self, _operation, request):
        pages = self.pages() if request["logGroupName"].endswith("-admin") else [[]]
        number = int(request.get("nextToken", 0))
        self.now += 0.1
        more = {"nextToken": str(number + 1)} if number + 1 < len(pages) else {}
        return {"events": [{"message": text} for text in pages[number]], **more}

    def fail_step(self):
        self.assertFalse(self.report.run(lambda _: 1 / 0, self.sandbox))
        return self.file.read_text()

    def test_a_late_line_behind_empty_pages_is_reported_once(self):
        late = [line(f"{DENIAL} on bus-w{n}abcdef", message_id=n) for n in range(50)]
        self.pages = lambda: [[line("slow", "WARN")], [], [], late if self.now > 40 else []]
        self.assertIn("admin: ERROR failed (error: arn:aws:sts::[hidden]:", self.fail_step())
        self.assertEqual(self.fail_step().count("SNS:CreateTopic"), 1)

    def test_a_flood_is_bounded_and_hides_neither_a_denial_nor_half_of_a_secret(self):
        flood = [line("x" * n + " horse-battery 111122223333" * 99) for n in range(200)]
        self.pages = lambda: [flood, [line(DENIAL)]]
        text = self.fail_step()
        self.assertLess(len(text), 25_000)
        self.assertRegex(text, "(?s)SNS:CreateTopic.*171 more are left out")
        self.assertNotRegex(text.partition("\n")[2], "horse|1111")

    def test_a_time_out_is_reported_and_other_lines_are_not(self):
        ended = [json.dumps({"record": {"status": status}}) for status in ("success", "timeout")]
        self.pages = lambda: [["START", "[]", '{"level": "ERROR"', line("fine", "INFO"), *ended]]
        text = self.fail_step()
        self.assertIn("admin: ERROR Lambda ended the function (error: timeout", text)
        self.assertEqual(text.count("admin: "), 1)

    def test_an_endless_log_is_left(self):
        self.pages = lambda: [[]] * 100_000
        self.assertIn("admin: it is too long", self.fail_step())
        self.assertLess(self.now, 120)

    def test_a_long_log_keeps_its_newest_lines(self):
        now = time.time() * 1000

        def answer(_operation, request):
            self.now += 0.1
            if request["startTime"] < now - 600_000:
                return {"events": [{"message": line("old")}], "nextToken": str(self.now)}
            has_newest = request.get("endTime", now) >= now
            return {"events": [{"message": line("newest")}] if has_newest else []}

        with mock.patch("botocore.client.BaseClient._make_api_call", staticmethod(answer)):
            found = logs.FunctionLogs(self.sandbox.account, "bus").lines("admin", now / 1000 - 1800)
            self.assertEqual({line("newest"), line("old")}, set(found))

    def test_no_field_of_a_log_line_replaces_its_sentence(self):
        field = re.compile(r'(?:error|warn|info|debug)!\((?:[^;"]*[\s,])?[%?]?message\s*[=,]')
        folders = (local.ROOT / name for name in ("crates", "functions"))
        sources = [file for folder in folders for file in folder.glob("*/src/**/*.rs")]
        self.assertTrue(sources)
        self.assertEqual([file for file in sources if field.search(file.read_text())], [])

    def test_a_log_that_cannot_be_read_is_named(self):
        denied = ClientError({"Error": {"Code": "AccessDeniedException"}}, "FilterLogEvents")
        self.pages = mock.Mock(side_effect=denied)
        self.assertRegex(self.fail_step(), "cannot read the logs of admin: .*AccessDenied")

    def test_a_step_that_holds_reads_no_log(self):
        self.assertTrue(self.report.run(lambda _: None, self.sandbox))
        self.assertEqual(self.now, 0)


if __name__ == "__main__":
    unittest.main()
