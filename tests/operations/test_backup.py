"""Online backups to files: their content, bad input, interruptions and the schedule."""

import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import struct
import subprocess
import threading
import time

import pytest

import data_sample
from backup_support import (
    CONFIG,
    FAILURE,
    FORBIDDEN,
    LAST_SUCCESS,
    NOT_DONE,
    NOT_FOUND,
    SLOW,
    USAGE,
    BackupTest,
    rows,
)
from testkit import ADMIN_TOKEN, bessemer, wait_until

# Runs the remaining arguments with a file system of 512 KiB at $0, which only they see.
MOUNT = 'mount -t tmpfs -o size=512k none "$0" && exec "$@"'
SMALL_DISK = ["unshare", "--mount", "sh", "-c", MOUNT]


class CreateTest(BackupTest):
    def test_a_backup_describes_itself_and_bad_input_is_refused(self):
        (node,) = self.create_nodes(1, **CONFIG, cluster_id="shop/eu")
        key = self.directory / "encryption.key"
        key.write_text(os.urandom(32).hex())
        key.chmod(0o600)
        node.config["encryption_key_file"] = str(key)
        node.start()
        self.wait_ready()
        owner = self.create_project()
        self.ok(node.call("PUT", "/v1/projects/p/secrets/DB", {"value": "hunter2-hunter2"}))
        self.fill(1)
        folder = self.directory / "new/backups"

        created = self.backup("create", f"{folder}/")
        (path,) = folder.iterdir()
        content = path.read_bytes()
        self.assertRegex(path.name, r"^shop_eu-\d{8}T\d{6}Z-[0-9a-f]{8}\.backup$")
        self.assertEqual(path.stat().st_mode & 0o777, 0o600)
        self.assertEqual((created["location"], created["bytes"]), (str(path), len(content)))
        self.assertEqual(created["rows"], len(list(rows(content))))
        self.assertEqual((created["cluster_id"], created["scheduled"]), ("shop/eu", False))
        self.assertEqual(len(created["encryption_key_ids"]), 1)
        values = b"".join(value for *_, value in rows(content))
        self.assertNotIn(b"hunter2", content + values)
        self.assertLess(len(content), len(values) * 0.8)
        self.assertEqual(self.backup("verify", folder), created)
        record = self.ok(node.call("GET", "/v1/audit"))["records"][0]
        self.assertEqual((record["action"], record["target"]), ("create_backup", created["id"]))

        self.fails(self.spawn("create", path), FAILURE, "already exists")
        self.fails(self.spawn("create", folder, token=owner), FORBIDDEN, "operator")
        self.fails(self.spawn("create", "gs://bucket/x"), USAGE, "unsupported scheme")
        self.fails(self.spawn("verify", folder / "absent"), NOT_FOUND, "No such file")
        self.fails(self.spawn("list"), USAGE, "no backup_target")
        self.assertEqual((list(folder.iterdir()), path.read_bytes()), ([path], content))

        bad, middle = folder / "bad.backup", len(content) // 2
        flipped = bytes([content[middle] ^ 1])
        for changed, text in [
            (content[:middle] + flipped + content[middle + 1 :], "damaged at byte"),
            (content[:11] + b"\x09" + content[12:], "newer release"),
            (b"PK\x03\x04" + content, "not a Bessemer backup"),
            (content[:middle], "truncated"),
        ]:
            bad.write_bytes(changed)
            self.assertEqual(self.fails(self.spawn("verify", bad), FAILURE, text), "")
        listed = {one["location"]: one for one in self.backup("list", folder)["backups"]}
        self.assertIn("truncated", listed[str(bad)]["error"])
        self.assertEqual(listed[str(path)]["id"], created["id"])

    def test_a_backup_under_load_has_what_was_acknowledged_in_every_group(self):
        self.start_cluster(3, **CONFIG, groups=4)
        # In groups 3, 0 and 1.
        projects, acknowledged, stop = ["a", "c", "e"], [], threading.Event()
        self.addCleanup(stop.set)

        def load(project):
            while not stop.is_set():
                body = f"message-{os.urandom(8).hex()}"
                self.post([body], project)
                acknowledged.append(body)

        threads = [threading.Thread(target=load, args=(project,)) for project in projects]
        for project, thread in zip(projects, threads, strict=True):
            self.create_project(project)
            self.post(["message-" + "0" * 16], project)
            thread.start()
        for node in self.nodes:
            count = len(acknowledged) + 30
            wait_until("posts", 60, lambda count=count: len(acknowledged) >= count)
            before, path = set(acknowledged), self.directory / f"{node.id}.backup"
            self.assertEqual(self.backup("create", path, nodes=[node])["node"], node.id)
            found = [
                (group, body.decode())
                for group, _, _, value in rows(path.read_bytes())
                for body in re.findall(rb"message-[0-9a-f]{16}", value)
            ]
            self.assertEqual(before - {body for _, body in found}, set())
            self.assertEqual({group for group, _ in found}, {0, 1, 3})
        stop.set()
        for thread in threads:
            thread.join()

    def test_an_interrupted_backup_leaves_nothing_and_frees_the_node(self):
        self.start_cluster(3, **CONFIG, **SLOW)
        self.create_project()
        self.fill(10)
        leader, folder = self.leader(), self.directory / "backups"
        folder.mkdir()

        def started(**options):
            wait_until("no running backup", 60, lambda: self.status(leader)["running"] == 0)
            process = self.spawn("create", folder, nodes=[leader], **options)
            wait_until("a partial file", 60, lambda: list(folder.iterdir()))
            return process

        def check(process, text):
            self.assertEqual(self.fails(process, NOT_DONE, text), "")
            self.assertEqual(list(folder.iterdir()), [])

        process = started()
        self.assertEqual(self.backup("list", folder), {"backups": []})
        second = http.client.HTTPConnection(leader.http, timeout=60)
        second.request("POST", "/v1/backups", headers={"Authorization": f"Bearer {ADMIN_TOKEN}"})
        with second.getresponse() as response:
            self.assertEqual(response.status, 200)
            third = leader.call("POST", "/v1/backups")
        second.close()
        self.assertEqual((third.status, third.body["code"]), (503, "Overloaded"))
        self.assertIn("already streaming 2 backups", third.body["detail"])
        process.send_signal(signal.SIGINT)
        check(process, "SIGINT")

        operator = self.ok(leader.call("POST", "/v1/cluster/tokens", {"name": "backups"}))
        process = started(token=operator["token"])
        self.ok(leader.call("DELETE", f"/v1/cluster/tokens/{operator['id']}"))
        check(process, "no backup was written")

        process = started()
        leader.kill()
        check(process, "no backup was written")

    @pytest.mark.root
    def test_a_full_disk_fails_the_backup_and_keeps_the_earlier_one(self):
        (node,) = self.create_nodes(1, **CONFIG, backup_interval_s=1, backup_keep=1)
        folder = self.directory / "small"
        folder.mkdir()
        if subprocess.run([*SMALL_DISK, folder, "true"], capture_output=True).returncode:
            self.skipTest("needs root and mount namespaces")
        node.program = [*SMALL_DISK, str(folder), *node.program]
        node.config["backup_target"] = str(folder)
        node.start()
        self.wait_ready()
        self.create_project()
        self.wait_newer(node)
        self.fill(1)
        error = wait_until("a failure", 60, lambda: self.status().get("last_error"))
        self.assertIn("No space left on device", error["message"])
        self.assertGreater(node.metric("bessemer_backup_failures_total"), 0)
        seen_by_node = pathlib.Path(f"/proc/{node.process.pid}/root{folder}")
        wait_until("one file", 60, lambda: len(list(seen_by_node.iterdir())) == 1)
        last = self.status()["last_success"]
        self.assertEqual(self.backup("verify", seen_by_node)["bytes"], last["bytes"])

        then_list = ["sh", "-c", '"$@"; status=$?; ls -A "$0"; exit $status', folder]
        process = self.spawn("create", folder, prefix=[*SMALL_DISK, folder, *then_list])
        self.assertEqual(self.fails(process, FAILURE, "Free some space"), "")

        self.ok(node.call("DELETE", "/v1/projects/p/queues/q"))
        self.wait_newer(node, last["created_at_ms"])
        self.assertNotIn("last_error", self.status())

    def test_a_cluster_that_is_too_old_to_serve_is_backed_up_before_its_upgrade(self):
        (node,) = self.create_nodes(1, **data_sample.CONFIG)
        archive = data_sample.TESTS / "compat/format-1/data.tar.gz"
        subprocess.run(["tar", "-xzf", archive, "-C", node.directory], check=True)
        node.config |= {"backup_target": str(self.directory / "auto"), "runner_slots": 0}
        node.start()
        wait_until("the node awaits its upgrade", 60, node.awaits_upgrade)
        self.assertEqual(self.backup("create", self.directory / "old")["cluster_version"], 1)
        scheduled = self.backup("verify", self.wait_newer(node)["location"])
        self.assertEqual((scheduled["cluster_version"], scheduled["scheduled"]), (1, True))


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def backdate(path: pathlib.Path, hours: int) -> None:
    """Makes a backup older for the schedule, which does not check the hash in the trailer."""
    content = path.read_bytes()
    end = 25 + struct.unpack_from(">I", content, 13)[0]
    manifest = json.loads(content[25:end])
    manifest["created_at_ms"] -= hours * 3_600_000
    payload = json.dumps(manifest).encode()
    header = struct.pack(">cII", b"M", len(payload), crc32c(payload))
    frame = header + struct.pack(">I", crc32c(header)) + payload
    taken = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(manifest["created_at_ms"] // 1000))
    older = path.with_name(re.sub(r"\d{8}T\d{6}Z", taken, path.name))
    older.write_bytes(content[:12] + frame + content[end:])
    path.unlink()


class ScheduleTest(BackupTest):
    def test_the_default_schedule_takes_hourly_backups_between_daily_ones(self):
        (node,) = self.create_nodes(1, **CONFIG)
        folder = self.directory / "auto"
        node.config["backup_target"] = str(folder)
        node.start()
        self.wait_ready()
        self.assertIn("3600 s, keeping 24 hourly and 7 daily", self.cli("backup", "status").stdout)
        last = self.wait_newer(node)
        for hours in (2, 23):
            node.kill()
            for path in list(folder.iterdir()):
                backdate(path, hours)
            node.start()
            self.wait_ready()
            last = self.wait_newer(node, last["created_at_ms"])
        kinds = [one.get("hourly", False) for one in self.backup("list")["backups"]]
        self.assertEqual(kinds, [False, True, False])

    @pytest.mark.slow
    def test_retention_deletes_only_its_own_and_a_restart_repeats_nothing(self):
        (other,) = self.create_nodes(1, **CONFIG)
        folder = self.directory / "shared"
        other.config["backup_target"] = str(folder)
        other.start()
        self.wait_ready()
        # Another cluster with the same cluster_id.
        foreign = self.wait_newer(other)["location"]
        other.kill()
        (node,) = self.start_cluster(1, **CONFIG, backup_target=str(folder), backup_keep=2)
        first = pathlib.Path(self.wait_newer(node)["location"])
        renamed = shutil.copy(first, folder / f"0-{first.name}")
        abandoned = folder / f".{first.name}.abc123.partial"
        abandoned.touch()
        kept = {foreign, str(renamed), self.backup("create", folder)["location"]}
        self.restart(node, backup_interval_s=1)
        wait_until("retention", 90, lambda: not first.exists())
        self.assertFalse(abandoned.exists())
        self.fails(self.spawn("verify", folder), USAGE, "several clusters")

        self.restart(node, backup_interval_s=3600)
        self.wait_ready()
        last = self.wait_newer(node)
        listed = self.backup("list")["backups"]
        own = [one for one in listed if one["location"] not in kept]
        self.assertEqual(len(listed) - len(own), len(kept))
        # One more if the node stopped between a backup and its retention.
        self.assertIn(len(own), (2, 3))
        self.assertEqual(last["location"], own[-1]["location"])
        self.assertEqual(node.metric(LAST_SUCCESS), last["created_at_ms"] // 1000)
        self.assertNotIn("took a scheduled backup", node.log().rsplit("serving", 1)[1])
        self.assertIn(last["location"], self.cli("backup", "status").stdout)

        self.restart(node, backup_interval_s=1, disk_low_water_bytes=1 << 60)
        wait_until("the API", 60, lambda: node.metric("bessemer_backup_failures_total"))
        self.assertIn("disk_low_water_bytes", self.status()["last_error"]["message"])
        self.assertEqual(self.backup("list")["backups"], listed)

    def test_each_node_fills_a_directory_of_its_own(self):
        for node in self.create_nodes(2, **CONFIG):
            node.config["backup_target"] = str(node.directory / "backups")
            node.start()
        self.wait_ready()
        for node in self.nodes:
            location = self.wait_newer(node)["location"]
            self.assertEqual(self.backup("verify", location)["node"], node.id)

    def test_wrong_settings_are_refused(self):
        (node,) = self.create_nodes(1)
        for key, value in [
            ("backup_target", "backups"),
            ("backup_target", "s3:///prefix"),
            ("backup_target", f"{node.config['data_dir']}/backups"),
            ("backup_interval_s", 400 * 86400),
            ("backup_keep", 5001),
            ("backup_bytes_per_s_max", 100),
        ]:
            node.config[key] = value
            done = bessemer("config", "check", "--config", node.write_config(), status=USAGE)
            self.assertIn(key, done.stderr)
            del node.config[key]
