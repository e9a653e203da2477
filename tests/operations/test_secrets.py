"""Secrets on real nodes: write-only, encrypted at rest, masked, and kept through key changes."""

import hashlib
import json
import os
import signal

import pytest

from testkit import ADMIN_TOKEN, ClusterTest, wait_until

OLD_KEY, NEW_KEY = "0a" * 32, "0b" * 32
VALUE = "correct-horse-battery-staple"
SHOW = 'echo "is $DB"; printf %s "$DB" | sha256sum'


class SecretTest(ClusterTest):
    def start(self, *keys, **config):
        """One node per key; None for a node without the setting."""
        for node, key in zip(self.create_nodes(len(keys), **config), keys, strict=True):
            if key:
                self.write_keys(node, key)
            node.start()
        self.wait_ready()
        self.token = self.create_project()

    def write_keys(self, node, *keys):
        path, partial = node.directory / "encryption.key", node.directory / "partial"
        partial.write_text("".join(f"{key}\r\n" for key in keys))
        partial.chmod(0o600)
        os.replace(partial, path)
        node.config["encryption_key_file"] = str(path)

    def reload(self, node):
        count = node.log().count("configuration reloaded")
        node.write_config()
        node.process.send_signal(signal.SIGHUP)
        wait_until("a reload", 30, lambda: node.log().count("configuration reloaded") > count)

    def run_cli(self, *arguments, node=None, **options):
        nodes, env = [node or self.nodes[0]], {"BESSEMER_PROJECT": "p"}
        return self.cli(*arguments, nodes=nodes, env=env, **options)

    def output(self, *arguments, **options):
        result = self.run_cli(*arguments, **options)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def error(self, *arguments, **options):
        result = self.run_cli(*arguments, **options)
        self.assertNotEqual(result.returncode, 0, result.stdout)
        return result.stderr

    def assert_task_gets(self, value):
        masked, *rest, digest = self.output("task", "submit", "show", "--follow").splitlines()
        self.assertEqual((masked, "".join(rest)), ("is ***", ""))
        self.assertEqual(digest.split()[0], hashlib.sha256(value.encode()).hexdigest())

    def key_id(self):
        (secret,) = json.loads(self.output("secret", "list", "--json"))["secrets"]
        return secret["key_id"]

    def rotate_to_another_key(self):
        """Repeats until the node has read its changed file."""
        before = self.key_id()
        wait_until(
            "a rotation", 30, lambda: self.run_cli("secret", "rotate") and self.key_id() != before
        )

    def test_a_value_reaches_the_task_and_nobody_else(self):
        self.start(OLD_KEY, log_level="debug")
        self.output("secret", "set", "DB", stdin=f"{VALUE}\n".encode())
        self.output("code", "upload", "show", "--secret", "DB", "--command", SHOW)
        self.assert_task_gets(VALUE)
        self.output("code", "upload", "fail", "--secret", "DB", "--command", 'echo "$DB"; false')
        self.error("task", "submit", "fail", "--wait")
        reads = [["secret", "list"], ["code", "info", "show"], ["task", "list"], ["audit", "list"]]
        for arguments in reads:
            self.assertNotIn(VALUE, self.output(*arguments, "--json"))
        (node,) = self.nodes
        self.assertNotIn(VALUE, node.ops_get("/metrics")[1])

        key = "-----BEGIN KEY-----\nabcdefgh ' \" $x ü\n-----END KEY-----"
        for saved, value in [
            (f"\ufeff{VALUE}2\r\n".encode(), f"{VALUE}2"),
            (f"{key}\n".encode(), f"{key}\n"),
        ]:
            self.output("secret", "set", "DB", stdin=saved)
            self.assert_task_gets(value)

        self.output("secret", "delete", "DB")
        failed = self.run_cli("task", "submit", "show", "--wait", "--json")
        self.assertIn("bessemer secret set DB", failed.stdout + failed.stderr)
        node.stop()
        for path in node.directory.rglob("*"):
            if path.is_file():
                self.assertNotIn(VALUE.encode(), path.read_bytes(), path)

    def test_bad_input_is_refused_without_repeating_the_value(self):
        self.start(OLD_KEY)
        for arguments, stdin, expected in [
            (["set", "DB", VALUE], b"", "standard input"),
            (["set", f"DB={VALUE}"], b"", "standard input"),
            (["set", "db-password"], VALUE.encode(), "underscores"),
            (["set", "DB"], b"\n", "empty"),
            (["set", "DB"], VALUE.encode() + b"\xff\xfe", "base64"),
            (["set", "DB"], VALUE.encode() + b"\0", "base64"),
            (["set", "DB"], VALUE.encode() * 2000, "32768"),
            (["delete", "DB"], b"", "not found"),
        ]:
            error = self.error("secret", *arguments, stdin=stdin)
            self.assertIn(expected, error)
            self.assertNotIn(VALUE, error)
        upload = ["code", "upload", "show", "--command", "true"]
        self.assertIn("bessemer secret set DB", self.error(*upload, "--secret", "DB"))
        warning = self.run_cli(*upload, "--env", f"DB_PASSWORD={VALUE}").stderr
        self.assertIn("bessemer secret set", warning)
        self.assertNotIn(VALUE, warning)

    @pytest.mark.nightly("long-operations")
    def test_an_old_configuration_gets_a_key_and_rotates_it(self):
        self.start(None)
        (node,) = self.nodes
        self.assertIn("encryption_key_file", node.log())
        self.assertIn("encryption_key_file", self.error("secret", "set", "DB", stdin=b"value"))
        self.output("registry", "login", "registry.example", "-u", "me", stdin=b"password")

        self.write_keys(node, OLD_KEY)
        self.reload(node)
        wait_until(
            "the key",
            30,
            lambda: self.run_cli("secret", "set", "DB", stdin=VALUE.encode()).returncode == 0,
        )
        self.output("code", "upload", "show", "--secret", "DB", "--command", SHOW)
        self.write_keys(node, NEW_KEY, OLD_KEY)
        self.rotate_to_another_key()

        # Neither the old key nor the admin token is needed any more.
        operator = self.output("token", "create", "--operator", "--name", "me").strip()
        node.stop()
        self.write_keys(node, NEW_KEY)
        node.config["admin_token"] = f"another-{ADMIN_TOKEN}"
        node.start()
        wait_until("the node is ready", 60, node.is_ready)
        done = json.loads(self.output("secret", "rotate", "--json", token=operator))
        self.assertEqual((done["reencrypted"], done["unreadable"]), (0, 0))
        self.assertIn("is ***", self.output("task", "submit", "show", "--follow", token=operator))

    @pytest.mark.slow
    def test_a_node_with_a_wrong_key_says_so_and_loses_nothing(self):
        self.start(OLD_KEY, OLD_KEY, NEW_KEY)
        wrong = self.nodes[2]
        self.output("secret", "set", "DB", stdin=VALUE.encode())
        self.output("code", "upload", "show", "--secret", "DB", "--command", SHOW)
        for arguments in [["set", "DB"], ["set", "OTHER"], ["rotate"]]:
            error = self.error("secret", *arguments, stdin=b"overwritten", node=wrong)
            self.assertIn("encryption_key_file", error)
        wait_until(
            "an error in the log", 30, lambda: "lacks the cluster's encryption key" in wrong.log()
        )
        missing = [node.metric("bessemer_encryption_key_missing") for node in self.nodes]
        self.assertEqual(missing, [0, 0, 1])
        self.output("queue", "post", "q", "still works", node=wrong)
        self.assertIn("lacks the cluster's", self.error("secret", "rotate", "--force", node=wrong))
        wait_until(
            "a warning",
            30,
            lambda: "missing on node 3;" in self.run_cli("cluster", "status").stderr,
        )

        self.write_keys(wrong, OLD_KEY)
        wait_until(
            "the right key", 30, lambda: wrong.metric("bessemer_encryption_key_missing") == 0
        )
        self.write_keys(wrong, "not a key")
        wait_until("an error in the log", 30, lambda: "previous encryption keys" in wrong.log())
        self.output("secret", "set", "OTHER", stdin=b"value", node=wrong)
        self.assert_task_gets(VALUE)

    @pytest.mark.nightly("long-operations")
    def test_a_rotation_needs_the_new_key_first_and_on_every_node(self):
        self.start(OLD_KEY, OLD_KEY, OLD_KEY)
        self.output("secret", "set", "DB", stdin=VALUE.encode())
        before = self.key_id()
        self.write_keys(self.nodes[0], OLD_KEY, NEW_KEY)
        self.assertIn("nothing changed", self.output("secret", "rotate"))
        self.write_keys(self.nodes[0], NEW_KEY, OLD_KEY)
        wait_until(
            "a refusal", 30, lambda: "on node 2, node 3" in self.run_cli("secret", "rotate").stderr
        )
        self.assertEqual(self.key_id(), before)
        for node in self.nodes:
            self.write_keys(node, NEW_KEY, OLD_KEY)
        self.rotate_to_another_key()
