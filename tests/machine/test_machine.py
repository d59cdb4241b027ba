"""The program on a machine that loses its power, fills its disk, has the wrong date or lacks IPv6.

    PROGRAM=target/quick/storybus python3 tests/machine/test_machine.py

It mounts file systems, so run it as root. POWER_CUTS sets the number of cuts.
"""

import base64
import contextlib
import datetime
import fcntl
import fnmatch
import json
import os
import random
import shutil
import struct
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))
from devtools.program import DIRECT, Program
from devtools.servers import free_port

# From the kernel's ext4.h: stop the file system, and write neither its data nor its journal.
EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH = 0x8004587D, 2
NOBODY = 65534
HERE = Path(__file__).resolve().parent


def until(what, holds):
    end = time.monotonic() + 120
    while time.monotonic() < end:
        with contextlib.suppress(OSError):
            if holds():
                return
        time.sleep(0.1)
    raise AssertionError(f"never true: {what}")


def metric(bus, name):
    with DIRECT.open(bus.url.replace("/v1/", "/metrics"), timeout=60) as answer:
        lines = answer.read().decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"storybus_{name} "))


@contextlib.contextmanager
def mounted(point, *source):
    point.mkdir()
    subprocess.run(["mount", *source, point], check=True)
    try:
        yield point
    finally:
        subprocess.run(["umount", point], check=True)


def cut_power(volume):
    root = os.open(volume, os.O_RDONLY)
    fcntl.ioctl(root, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
    os.close(root)


class MachineTest(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.program = Program(Path(os.environ["PROGRAM"]).resolve(), self.folder)
        self.example = json.loads(self.program.run("example", "story.context"))

    def publish(self, bus, login, length=10):
        """The status for a message that hardly compresses."""
        text = base64.b64encode(random.randbytes(length)).decode()
        note = {"message_type": "desk.note", "topic": "som.desk.note", "payload": {"text": text}}
        message = self.example | note | {"message_id": str(uuid.uuid4())}
        return bus.send("POST", "jwt/messages", login, json.dumps(message).encode())[0]

    def drain(self, bus, demo):
        login, got = bus.log_in(demo["consumer"]), []
        queue = f"tenants/{demo['tenant']}/consumers/{demo['consumer']['client_id']}"
        while some := bus.call(login, f"{queue}/messages")["messages"]:
            handles = [message["receipt_handle"] for message in some]
            bus.call(login, f"{queue}/ack", {"receipt_handles": handles})
            got += some
        return got

    def test_the_volume_moves_after_a_power_cut(self):
        image, cuts = self.folder / "disk", int(os.environ.get("POWER_CUTS", "1"))
        subprocess.run(["mkfs.ext4", "-q", image, "512M"], check=True, capture_output=True)
        self.program.address = f"127.0.0.1:{free_port()}"
        verify = None
        for cut in range(cuts + 1):
            with (
                mounted(self.folder / f"machine-{cut}", "-o", "loop", image) as volume,
                self.program.serve(str(volume / "data")) as bus,
            ):
                verify = verify or self.start_verify(bus, 5 * cuts + 5)
                if cut == cuts:
                    report = json.loads(verify.communicate(timeout=600)[0])
                    self.assertEqual(report["verdict"], "passed", report)
                    self.assertNotIn(0, report["tried"].values())
                    self.program.run("check", str(volume / "data"))
                    print(report)
                    break
                wanted = random.Random(cut).randint(5, 15 if cuts == 1 else 80)
                until("publishes", lambda b=bus, n=wanted: metric(b, "publications_total") >= n)
                cut_power(volume)

    def test_a_power_cut_follows_each_answer_that_something_is_stored(self):
        image = self.folder / "disk"
        subprocess.run(["mkfs.ext4", "-q", image, "512M"], check=True, capture_output=True)

        def machine(name):
            # Without these options, ext4 itself would soon write what the program has not synced.
            return mounted(self.folder / name, "-o", "loop,noauto_da_alloc,commit=600", image)

        with machine("first") as disk, self.program.serve(f"{disk}/data", "--demo") as bus:
            demo, login = bus.credentials, bus.log_in(bus.credentials["operator"])
            self.assertEqual(self.publish(bus, bus.log_in(demo["producer"])), 202)
            workspace = bus.call(login, "admin/tenants", {"name": "last"})["tenant"]
            cut_power(disk)
        for verb, source, target in [
            ("backup", "data", "backup"),
            ("restore", "backup", "restored"),
            ("repair", "restored", "repaired"),
        ]:
            with machine(verb) as disk:
                # From another disk: a sync in the source would write the target's entries too.
                shutil.copytree(disk / source, self.folder / f"{verb}-source")
                flags = ["--resume"] if verb == "restore" else []
                self.program.run(verb, f"{verb}-source", f"{disk}/{target}", *flags)
                cut_power(disk)
        with machine("last") as disk, self.program.serve(f"{disk}/repaired") as bus:
            # The token is of the first start, so its signing key has survived too.
            self.assertEqual(bus.call(login, f"admin/tenants/{workspace}")["name"], "last")
            self.assertEqual(len(self.drain(bus, demo)), 1)

    def watch_files(self):
        library = self.folder / "watch_files.so"
        command = ["cc", "-shared", "-fPIC", "-o", library, HERE / "watch_files.c"]
        subprocess.run(command, check=True)
        self.program.env["LD_PRELOAD"] = str(library)

    def assert_happened(self, *patterns, before=None):
        """These events came in this order. The first one is the last match ahead of `before`."""
        text = (self.folder / "events").read_text()
        events = text.replace(f"{self.folder.resolve()}/", "").splitlines()
        earlier = events[: events.index(before)] if before else events
        start = max(n for n, event in enumerate(earlier) if fnmatch.fnmatch(event, patterns[0]))
        later = iter(events[start:])
        for pattern in patterns:
            is_found = any(fnmatch.fnmatch(event, pattern) for event in later)
            self.assertTrue(is_found, f"no {pattern} in its place: {events[start:]}")

    def test_a_file_is_synced_before_it_gets_its_name_and_its_directory_after(self):
        # The power cuts cannot show this: on ext4, any sync writes the entries of all directories.
        self.watch_files()
        with self.program.serve("disk/data"):
            keys = "disk/data/.tmp*"
            named = ["rename-to disk/data/keys.json", "sync disk/data"]
            self.assert_happened(f"write {keys}", f"sync {keys}", *named, before=named[0])
            self.assert_happened(
                "write disk/data/lock",
                "sync disk/data/bus.db-commits",
                "sync disk/data",
                "sync disk",
            )

        self.program.run("backup", "disk/data", "disk/backup")
        part = "disk/.backup.*.tmp"
        named = [f"sync {part}", "rename-to disk/backup", "sync disk"]
        self.assert_happened(
            f"write {part}/bus.db", f"sync {part}/bus.db", f"sync {part}/keys.json", *named
        )

        self.program.run("restore", "disk/backup", "disk/new")
        part = "disk/new/bus.db.part"
        named = ["sync disk/new", "rename-to disk/new/bus.db", "sync disk/new", "sync disk"]
        self.assert_happened(f"write {part}", f"sync {part}", "sync disk/new/keys.json", *named)

    def test_a_sync_that_fails_is_reported(self):
        self.watch_files()
        failing = self.folder / "failing"
        with self.program.serve("disk/data", "--demo") as bus:
            login = bus.log_in(bus.credentials["producer"])
            self.program.run("backup", "disk/data", "backup")
            failing.write_text("*/bus.db-commits")
            self.assertEqual(self.publish(bus, login), 503)
        for verb, pattern in [
            ("restore", "*/keys.json"),
            ("restore", "*/copy"),
            ("repair", "*/bus.db.part"),
            ("backup", "*.tmp/bus.db"),
            ("backup", "*/.copy.*.tmp"),
            ("backup", "*/disk"),
        ]:
            failing.write_text(pattern)
            done = self.program.attempt(verb, "backup", "disk/copy")
            self.assertEqual(done.returncode, 1, pattern)
            self.assertRegex(done.stderr, "Input/output error|I/O error")

    def start_verify(self, bus, seconds):
        (self.folder / "admin.json").write_text(json.dumps(bus.credentials))
        words = ["verify", "--json", "--credentials-file=admin.json", f"--duration={seconds}"]
        how = {"cwd": self.folder, "env": self.program.env, "stdout": subprocess.PIPE}
        verify = self.enterContext(subprocess.Popen([self.program.path, *words], **how))
        self.addCleanup(verify.kill)
        return verify

    def test_a_full_disk_is_trimmed_and_then_restored_from_a_read_only_mount(self):
        with mounted(self.folder / "small", "-t", "tmpfs", "-o", "size=32m", "none") as volume:
            with self.program.serve(str(volume), "--demo") as bus:
                demo, login = bus.credentials, bus.log_in(bus.credentials["producer"])
                for _ in range(60):
                    self.assertEqual(self.publish(bus, login, 150_000), 202)
                self.drain(bus, demo)
                statuses = [self.publish(bus, login, 150_000) for _ in range(60)]
                self.assertEqual(statuses[-1], 503)
            with self.program.serve(str(volume), "--archive-bytes", "1MB") as bus:
                until("there is room", lambda: self.publish(bus, login) == 202)
                self.assertEqual(len(self.drain(bus, demo)), statuses.count(202) + 1)
                (self.folder / "admin.json").write_text(json.dumps(demo | {"base_url": bus.url}))
                words = ["demo consumer", "--last=1h", "--wait", "--credentials-file=admin.json"]
                replay = self.program.attempt("replay", *words)
                self.assertEqual(replay.returncode, 6, replay)
                self.assertIn("trimmed", replay.stdout + replay.stderr)
                bus.process.terminate()
                self.assertEqual(bus.process.wait(), 0)
            subprocess.run(["mount", "-o", "remount,ro", volume], check=True)
            self.assertIn("nothing was lost", self.program.run("repair", str(volume), "repaired"))
            said = self.program.run("restore", str(volume), "restored")
        self.assertIn("Erase the stories again", said)

    def test_what_root_writes_belongs_to_the_owner_of_the_directory(self):
        def owners(name):
            directory = self.folder / name
            return {file.lstat().st_uid for file in [directory, *directory.rglob("*")]}

        for name in ["data", "restored"]:
            (self.folder / name).mkdir()
            os.chown(self.folder / name, NOBODY, NOBODY)
        with self.program.serve("data", "--new-operator"):
            until("the owner has all files", lambda: owners("data") == {NOBODY})
        self.program.run("backup", "data", "backup")
        self.program.run("restore", "backup", "restored")
        self.program.run("repair", "data", "repaired")
        self.assertEqual(owners("data") | owners("restored") | owners("repaired"), {NOBODY})
        self.assertEqual(owners("backup"), {0})

        for volume, user in [("volume", NOBODY), ("other", NOBODY - 1)]:
            (self.folder / volume).mkdir()
            os.chown(self.folder / volume, user, user)
        for verb in ["restore", "repair"]:
            self.assertNotIn("chown", self.program.run(verb, "backup", f"volume/{verb}"))
            self.assertEqual(owners(f"volume/{verb}"), {NOBODY})
            said = self.program.run(verb, "data", f"other/{verb}")
            self.assertIn(f"chown -R {NOBODY - 1}:{NOBODY - 1} other/{verb}", said)

        (secret := self.folder / "secret").touch()
        (self.folder / "data/bus.db-link").symlink_to(secret)
        (self.folder / "data/bus.db-hard").hardlink_to(secret)
        with self.program.serve("data") as bus:
            bus.process.terminate()
            self.assertEqual(bus.process.wait(), 0)
        self.assertEqual(secret.stat().st_uid, 0)

    def test_the_clock_is_corrected_while_the_bus_runs(self):
        offset = self.folder / "offset"
        offset.write_text("+0")
        self.program.env |= {
            "LD_PRELOAD": str(min(Path("/usr").glob("lib*/*/faketime/libfaketimeMT.so.1"))),
            "FAKETIME_TIMESTAMP_FILE": str(offset),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }
        with self.program.serve("data", "--demo") as bus:
            demo = bus.credentials
            self.assertEqual(self.publish(bus, bus.log_in(demo["producer"])), 202)
        offset.write_text("+40d")
        with self.program.serve("data") as bus:
            early = bus.log_in(demo["producer"])
            self.assertEqual(self.publish(bus, early), 202)
            (self.folder / "next").write_text("+0")
            (self.folder / "next").replace(offset)
            until("a new start", lambda: metric(bus, "publications_total") == 0)
            self.assertEqual(self.publish(bus, early), 401)
            self.assertEqual(len(self.drain(bus, demo)), 2)
            path = f"admin/tenants/{demo['tenant']}/activity"
            activity = json.dumps(bus.call(bus.log_in(demo["operator"]), path))
            wrong = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=40)
            self.assertIn("desk.note", activity)
            self.assertNotIn(str(wrong.date()), activity)

    def test_a_bus_on_all_addresses_is_reached_whichever_loopback_works(self):
        for switch in ("conf/lo/disable_ipv6", "bindv6only"):
            script = f"""
                ip link set lo up
                echo 1 >/proc/sys/net/ipv6/{switch}
                cd "$(mktemp -dp .)"
                if "$0" ping --local; then exit 1; fi
                "$0" serve >log 2>&1 &
                trap 'kill $!; wait' EXIT
                "$0" ping --local --patience 60s
                "$0" ping --credentials-file storybus-data/credentials.json --patience 10s
            """
            command = ["unshare", "--net", "sh", "-ec", script, self.program.path]
            env = self.program.env | {"STORYBUS_ADDR": "[::]:8787"}
            with self.subTest(switch):
                subprocess.run(command, cwd=self.folder, env=env, check=True, timeout=120)


if __name__ == "__main__":
    unittest.main()
