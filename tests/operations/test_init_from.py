"""`bessemer cluster init --from`, and what `cluster init` says about backups and clients."""

import json
import pathlib
import shutil
import tomllib
from typing import Any

import pytest

from testkit import binary, free_ports, until_applied, wait_until
from tls_support import GeneratedNode, GeneratingTest

NEW = "bessemer-restored"
SHARED = ("ca.pem", "admin.token", "encryption.key")


@pytest.mark.slow
class InitFromTest(GeneratingTest):
    def files(self, directory: pathlib.Path) -> dict[pathlib.Path, bytes]:
        return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}

    def printed(self, words: str) -> str:
        return self.run_program(binary(), "cluster", *words.split()).stdout

    def again(self, *words: str) -> dict[int, str]:
        """The members that `init --from` writes, which must be those in each configuration."""
        shutil.rmtree(self.work / NEW, ignore_errors=True)
        before = self.files(self.out)
        nodes = self.generate("init", "--from", self.out, *words)["nodes"]
        self.assertEqual(self.files(self.out), before)
        for node in nodes:
            members = [member["id"] for member in self.config(node["id"])["members"]]
            self.assertEqual(members, [one["id"] for one in nodes])
            for name in SHARED:
                self.assertEqual(
                    pathlib.Path(node["directory"], name).read_bytes(), before[self.out / name]
                )
        return {node["id"]: node["host"] for node in nodes}

    def config(self, node: int) -> dict[str, Any]:
        return tomllib.loads((self.work / NEW / f"node-{node}/bessemer.toml").read_text())

    def verify(self, node: int, ca_file: object, name: str) -> None:
        chain = f"{NEW}/node-{node}/node.pem"
        self.run_program("openssl", "verify", "-CAfile", ca_file, "-verify_hostname", name, chain)

    def test_the_members_are_the_nodes_that_remain_with_their_settings(self) -> None:
        self.generate("init", "a,b,c", "--name=mq", "--groups=2", "--backup-target=s3://b/mq/")
        inventory = self.out / "inventory.toml"
        own = '# the large one\n[nodes.settings]\nrunner_slots = 9\nhttp_advertise = "c:443"\n'
        inventory.write_text(inventory.read_text() + own)
        # Only the directories of nodes 1 and 4 are deleted, although 2 and 3 have left too.
        for words in ("d --replaces 3", "e --replaces 4", "b --replaces 2", "f"):
            self.generate("add-node", *words.split())
        for node in (1, 4):
            shutil.rmtree(self.out / f"node-{node}")
        self.assertEqual(self.again(), {5: "e", 6: "b", 7: "f"})
        # Release 0.5.0 did not record replacements.
        inventory.write_text(inventory.read_text().replace("replaces = 2\n", ""))
        self.assertEqual(self.again("x", "b", "y"), {8: "x", 6: "b", 9: "y"})
        self.assertEqual([self.config(it).get("runner_slots") for it in (8, 6, 9)], [9, None, None])
        found = [self.config(8)[key] for key in ("backup_target", "groups", "http_advertise")]
        self.assertEqual(found, ["s3://b/mq/", 2, "x:8080"])
        self.verify(8, self.out / "ca.pem", "mq")
        self.assertIn("# the large one", (self.work / NEW / "inventory.toml").read_text())
        self.assertIn("No value changed", self.printed(f"configure --out {NEW}"))
        self.assertIn("cluster join 10 ", self.printed(f"add-node z --out {NEW}"))

        self.assertEqual(self.again("b", "--name=copy", "--backup-target=s3://b/copy/"), {6: "b"})
        self.verify(6, self.out / "ca.pem", "copy")
        self.generate("configure", "--out", NEW)
        self.assertEqual(self.config(6)["backup_target"], "s3://b/copy/")

    def test_clients_keep_their_trust_during_a_rotation_and_without_the_ca_key(self) -> None:
        self.generate("init", "a,b,c")
        first = shutil.copy(self.out / "ca.pem", self.work / "first.pem")
        self.generate("renew", "--new-ca")
        key = (self.out / "ca.key").rename(self.work / "offline.key")
        self.again()
        self.verify(3, first, "c")
        self.again("a", "b", "d", "--ca-key", str(key))
        self.verify(4, self.out / "issuer.pem", "d")
        self.assertFalse((self.work / NEW / "ca.key").exists())
        self.generate("renew", "--out", NEW, "--ca-key", key)
        self.generate("renew", "--out", NEW, "--drop-old-ca")
        (self.out / "node-2/node.pem").write_text("damaged")
        self.assertIn("rotation", self.printed(f"init --from {self.out} --ca-key {key} --out x"))

    def test_bad_input_changes_nothing(self) -> None:
        self.generate("init", "a,b,c")
        (self.out / "ca.key").unlink()
        for directory in self.out.glob("node-*"):
            shutil.rmtree(directory)
        before = self.files(self.work)
        for words, message in (
            ("", "<HOST>"),
            ("--from nowhere", "Set --from to"),
            ("--from bessemer-cluster", "Give the hosts"),
            ("--from bessemer-cluster d", "ca.key is missing"),
            ("--from bessemer-cluster d d", "two nodes have the host"),
            ("--from bessemer-cluster d --out bessemer-cluster", "Choose another --out"),
            ("--from bessemer-cluster d --groups 2", "cannot be used with"),
            ("d --out new --backup-target backups", "absolute path"),
            ("d --out new --backup-target /a --set backup_target=/b", "not both"),
        ):
            done = self.run_program(binary(), "cluster", "init", *words.split(), status=2)
            self.assertIn(message, done.stderr)
            self.assertEqual(self.files(self.work), before)

    def test_the_output_covers_backups_and_clients(self) -> None:
        *_, name, last = self.printed("init a b c --out bare").splitlines()
        self.assertIn("--name", name)
        self.assertIn("has no backups", last)
        printed = self.printed("init a b c --name mq --no-tasks --backup-target /home/backups")
        self.assertNotRegex(printed, "no backups|--name")
        added = self.printed("add-node d --replaces 3")
        for text in (printed, added):
            self.assertRegex(text, r"(?s)-o bessemer /home/backups.*ProtectHome=no.*Start each")
        self.assertRegex(added, "add d to the shared name's DNS record.* Remove c there")

    def test_a_client_carries_on_after_a_replacement_a_recovery_and_a_restore(self) -> None:
        port, target = free_ports(3), self.work / "backups"
        ports = ("--http-port", port, "--peer-port", port + 1, "--ops-port", port + 2)

        def nodes_of(report: dict[str, Any]) -> list[GeneratedNode]:
            nodes = [GeneratedNode(self.work, report, node, port + 2) for node in report["nodes"]]
            for node in nodes:
                self.addCleanup(node.kill)
            return nodes

        def run(*words: object, status: int = 0) -> Any:
            return self.run_program(binary(), *words, status=status, env=env)

        def scheduled(node: GeneratedNode) -> str:
            def newest() -> Any:
                return node.call("GET", "/v1/backups").body.get("last_success")

            return wait_until("a scheduled backup", 60, newest)["location"]

        report = self.generate("init", "127.0.0.1", "--no-tasks", "--backup-target", target, *ports)
        [first] = self.nodes = nodes_of(report)
        added = self.generate("add-node", "127.0.0.2", "--replaces", 1)
        [client] = nodes_of(added)
        env = {"BESSEMER_URL": first.url, "BESSEMER_CA_FILE": report["ca_file"]}
        env["BESSEMER_TOKEN"] = first.admin_token
        first.start()
        client.start()
        self.wait_ready()
        token, path = self.create_project(), "/v1/projects/p/queues/q/messages"
        self.ok(until_applied(lambda: first.call("POST", path, {"messages": [{"body": "kept"}]})))
        (self.work / "secrets.env").write_text("NAME=value\n")
        run("secret", "set", "--project=p", "--env-file", "secrets.env")
        scheduled(first)
        wait_until("node 2 runs", 60, lambda: client.ops_get("/livez")[0] == 200)
        run(*added["join_command"].split()[1:])
        self.wait_ready([client])
        first.kill()
        client.kill()

        recovered = run("cluster", "recover", "--config", client.file, "--yes").stdout
        self.assertIn("Delete the other nodes' directories", recovered)
        client.start()
        self.wait_ready([client])
        scheduled(client)
        client.kill()
        shutil.rmtree(self.out / "node-2/data")
        refused = run("backup", "restore", target, "--config", client.file, status=2)
        self.assertIn("bessemer cluster init --from", refused.stderr)

        [restored] = nodes_of(self.generate("init", "--from", self.out))
        old_backups = set(target.glob("*.backup"))
        run("backup", "restore", target, "--config", restored.file)
        restored.start()
        # `client` has only the address, CA and tokens of the old cluster.
        self.wait_ready([restored])
        messages = self.ok(client.call("GET", path, token=token))["messages"]
        self.assertEqual([message["body"] for message in messages], ["kept"])
        newest = scheduled(restored)
        self.assertEqual(set(target.glob("*.backup")), old_backups | {pathlib.Path(newest)})
        verified = json.loads(run("backup", "verify", target, "--json").stdout)
        self.assertEqual(verified["location"], newest)
