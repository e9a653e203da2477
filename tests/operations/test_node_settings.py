"""Settings in the inventory, generated images, and the report of nodes that differ."""

import json
import os
import pathlib
import re
import tomllib

import pytest

from testkit import ROOT, binary, free_ports, wait_until
from testkit import engine as containers
from tls_support import GeneratedNode, GeneratingTest

# What 0.2.0 wrote for `cluster init a b --cluster-id c --containers`.
OLD_INVENTORY = """# Read by `bessemer cluster add-node` and `bessemer cluster renew`.
cluster_id = "c"
groups = 1
install_dir = "/etc/bessemer"
http_port = 8080
peer_port = 7080
ops_port = 9080
names = ["localhost", "127.0.0.1"]
days = 730
task_user = ""
container_engine = "/var/run/docker.sock"
runner_slots = 4

[[nodes]]
id = 1
host = "a"

[[nodes]]
id = 2
host = "b"
"""
ALLOW = 'push_allow_networks = ["10.0.0.0/8"]\n'


class InventoryTest(GeneratingTest):
    def config(self, node):
        return tomllib.loads((self.out / f"node-{node}/bessemer.toml").read_text())

    def append(self, name, text):
        with (self.out / name).open("a") as file:
            file.write(text)

    def share(self, lines):
        path = self.out / "inventory.toml"
        text, header = path.read_text(), "\n[settings]\n"
        path.write_text((text if header in text else text + header).replace(header, header + lines))

    def refused(self, *words):
        def files():
            return {path: path.is_file() and path.read_bytes() for path in self.work.rglob("*")}

        before = files()
        done = self.run_program(binary(), "cluster", *words, status=2)
        self.assertEqual(files(), before)
        return done.stderr

    def test_old_and_replacement_nodes_get_later_settings(self):
        self.generate("init", "a", "b", "c")
        proxy, inventory = "http://user:hidden@proxy:3128", self.out / "inventory.toml"
        self.share(f'# ticket 12\n{ALLOW}container_engine = "/s"\npush_proxy = "{proxy}"\n')
        self.append(inventory, '[nodes.settings]\nrunner_slots = 9\nhttp_advertise = "c:443"\n')
        for path in (inventory, self.out / "node-1/bessemer.toml"):
            path.write_text(path.read_text(), encoding="utf-8-sig", newline="\r\n")
        self.generate("add-node", "d", "--replaces", 3)
        self.assertEqual(self.config(4).get("container_engine"), "/s")
        printed = self.run_program(binary(), "cluster", "configure").stdout
        self.assertIn("node 1: container_engine, container_images, push_allow_networks", printed)
        self.assertNotIn("hidden", printed)
        configs = [self.config(node) for node in (1, 2, 3, 4)]
        for config in configs:
            self.assertEqual(config["push_allow_networks"], ["10.0.0.0/8"])
            self.assertEqual(config["push_proxy"], proxy)
            self.assertIn("python=python:3-slim", config["container_images"])
        self.assertEqual([it.get("runner_slots") for it in configs], [None, None, 9, 9])
        self.assertEqual([it["http_advertise"] for it in configs[2:]], ["c:443", "d:8080"])
        self.assertEqual([len(it.get("members", [])) for it in configs], [3, 3, 3, 0])
        self.assertIn("# ticket 12", inventory.read_text())

        inventory.write_text(inventory.read_text().replace(ALLOW, ""))
        self.generate("configure")
        self.assertNotIn("push_allow_networks", self.config(1))

    def test_add_node_lists_the_files_that_it_does_not_write(self):
        self.generate("init", "a", "b", "c")
        self.assertEqual(self.generate("add-node", "d")["missing_files"], [])
        files = {
            "otlp_ca_file": "/etc/bessemer/otlp.pem",
            "runner_tokens_file": "/etc/bessemer/runners.token",
            "container_images_dir": "/srv/images",
        }
        # The node gets the first of these in its directory, and writes the second by itself.
        others = {"push_ca_file": "/etc/bessemer/ca.pem", "log_file": "/var/log/bessemer.log"}
        self.share("".join(f'{key} = "{path}"\n' for key, path in (files | others).items()))
        added = self.generate("add-node", "e", "--replaces", 3)
        self.assertEqual({it["key"]: it["path"] for it in added["missing_files"]}, files)
        self.assertEqual(added["environment_file"], "/etc/bessemer/bessemer.env")
        printed = self.run_program(binary(), "cluster", "add-node", "f").stdout
        before_start = printed[: printed.index("Start each node")]
        for text in [f"{path} ({key})" for key, path in files.items()] + ["bessemer.env"]:
            self.assertIn(text, before_start)

    def test_nodes_advertise_the_ports_that_they_listen_on(self):
        shared = ["--set", "http_listen=0.0.0.0:8443", "--set", "peer_listen=0.0.0.0:7443"]
        self.generate("init", "a", "b", *shared)
        config = self.config(2)
        self.assertEqual((config["http_advertise"], config["peer_advertise"]), ("b:8443", "b:7443"))
        self.assertEqual(config["members"][0], {"id": 1, "http": "a:8443", "peer": "a:7443"})

    def test_an_edit_of_a_node_file_is_lost_only_by_force(self):
        self.generate("init", "a", "b", "--set", "threads=2")
        self.append("node-2/bessemer.toml", ALLOW)
        self.assertIn("node-2/bessemer.toml: push_allow_networks", self.refused("configure"))
        added = self.run_program(binary(), "cluster", "add-node", "c")
        self.assertIn("differs from the inventory in push_allow_networks", added.stderr)
        self.generate("configure", "--force")
        self.assertNotIn("push_allow_networks", self.config(2))
        self.assertEqual(self.config(3)["threads"], 2)

    def test_an_inventory_of_0_2_0_works_and_takes_settings(self):
        self.generate("init", "a,b", "--cluster-id=c", "--containers", "--set=container_images=")
        (self.out / "inventory.toml").write_text(OLD_INVENTORY)
        for path in self.out.glob("node-*/bessemer.toml"):
            path.write_text(re.sub(r"(?m)^#.*\n", "", path.read_text()))
        self.assertEqual(self.run_program(binary(), "cluster", "add-node", "c").stderr, "")
        self.assertEqual(self.config(3).keys(), self.config(1).keys() - {"members"})
        self.generate("renew")
        self.append("node-1/bessemer.toml", ALLOW)
        self.share("runner_slots = 7\n")
        self.assertRegex(self.refused("configure"), "node-1/bessemer.toml: push_allow_networks\n$")
        self.share(ALLOW)
        self.generate("configure")
        self.assertEqual([self.config(node)["runner_slots"] for node in (1, 2, 3)], [7] * 3)

    def test_bad_settings_change_nothing(self):
        for words, message in (
            ("--set threads", "KEY=VALUE"),
            ("--set thread=1", "unknown key"),
            ('--set backup_recipients=["AGE-SECRET-KEY-1X"]', "entry 1 is a private key"),
            ("--containers --image-registry https://mirror", "container_images"),
        ):
            self.assertIn(message, self.refused("init", "a", *words.split()))
        self.generate("init", "a")
        inventory = self.out / "inventory.toml"
        valid = inventory.read_text()
        for line, message in (
            ("thread = 1", "unknown key thread"),
            ('threads = "x"', "threads: "),
            ("threads = 999", "threads must be"),
            ("threads =", "at line"),
            ("node_id = 5", "node_id is generated"),
            ('peer_advertise = "a:1"', "cannot share"),
            ('push_allow_networks = ["10.0.0.0/33"]', "push_allow_networks: "),
        ):
            self.share(f"{line}\n")
            self.assertIn(message, self.refused("configure"))
            self.assertIn(message, self.refused("add-node", "b"))
            inventory.write_text(valid)
        self.append(inventory, ALLOW)
        done = self.run_program(binary(), "cluster", "configure")
        self.assertIn("ignoring push_allow_networks", done.stderr)

    def test_nothing_installed_refers_to_the_development_script(self):
        """The program holds every message, its help and the console."""
        self.run_program(binary(), "man", "man")
        pages = list(self.work.glob("man/*"))
        self.assertTrue(pages)
        deployed = [*ROOT.glob("deploy/systemd/*.*"), *ROOT.glob("deploy/monitoring/rules/*")]
        for path in [pathlib.Path(binary()), *pages, *deployed]:
            if path.suffix != ".md":
                found = re.findall(rb"\./dev[ `][ -~]{0,40}", path.read_bytes())
                self.assertEqual(found, [], path)


@pytest.mark.nightly("long-operations")
class DifferencesTest(GeneratingTest):
    def test_nodes_that_differ_are_reported_until_they_agree(self):
        networks = ["10.0.0.0/8", "192.168.0.0/16"]
        first, second, third = self.create_nodes(runner_slots=1, push_allow_networks=networks)
        second.config["push_allow_networks"] = networks[::-1]
        agreed = dict(third.config)
        engine = {"container_engine": str(self.work / "absent.sock")}
        third.config |= engine | {
            "egress_provider": "local",
            "push_allow_networks": [],
            "push_proxy": "http://user:hidden@127.0.0.1:9",
        }
        for node in self.nodes:
            node.start()
        self.wait_ready()
        owner = self.create_project()

        def items(token=None):
            found = self.ok(first.call("GET", "/v1/projects/p/attention", token=token))["items"]
            return {it["subject"]: it["detail"] for it in found if it["kind"] == "nodes_differ"}

        def wait_compared(nodes):
            def compared():
                return self.ok(first.call("GET", "/v1/cluster"))["node_settings"]["nodes"]

            wait_until(f"nodes {nodes} are compared", 60, lambda: compared() == nodes)

        def verdicts():
            findings = json.loads(self.cli("doctor", "--json").stdout)["findings"]
            return [it["status"] for it in findings if it["check"] == "settings"]

        wait_compared([1, 2, 3])
        keys = {"container_engine", "egress_provider", "push_allow_networks", "push_proxy"}
        self.assertEqual((items().keys(), items(owner).keys()), (keys, keys))
        self.assertIn("set on node 3, but unset on node 1, node 2", items()["container_engine"])
        self.assertIn("10.0.0.0/8", str(items()))
        self.assertNotIn("10.0.0.0/8", str(items(owner)))
        self.assertNotIn("hidden", str(items()))
        scoped = self.cli("token", "create", "--project=p", "--name=s", "--allow=read:q", status=0)
        self.assertEqual(items(scoped.stdout.strip()), {})
        self.assertEqual(verdicts(), ["warning"] * 4)

        third.kill()
        wait_compared([1, 2])
        # Isolation may differ between pools.
        third.config = agreed | engine | {"runner_pools": ["other"]}
        third.start()
        self.wait_ready()
        wait_compared([1, 2, 3])
        self.assertEqual((items(), verdicts()), ({}, ["ok"]))


@pytest.mark.docker
@pytest.mark.nightly("long-python")
class GeneratedImagesTest(GeneratingTest):
    def test_a_script_runs_in_an_image_that_init_named(self):
        engine = self.enterContext(containers.engine_or_skip())
        registry = containers.Registry(self.work, engine)
        if not registry.program():
            self.skipTest("there is no docker-registry")
        self.enterContext(registry)
        mirror = f"{registry.ADDRESS}/library"
        registry.push(f"{mirror}/debian:stable-slim", "ENV PATH=/bin ORIGIN=mirror")
        engine.docker("rmi", f"{mirror}/debian:stable-slim")
        login = json.dumps({"Username": registry.USER, "Secret": registry.PASSWORD})
        helper = self.work / "docker-credential-test"
        helper.write_text(f"#!/bin/sh\ncat > /dev/null; echo '{login}'\n")
        helper.chmod(0o755)

        port = free_ports(3)
        report = self.generate(
            *("init", "127.0.0.1", f"--containers={engine.socket}", "--image-registry", mirror),
            *("--http-port", port, "--peer-port", port + 1, "--ops-port", port + 2),
            *("--set", f"container_credential_helpers={mirror}=test"),
        )
        [node] = self.nodes = [GeneratedNode(self.work, report, report["nodes"][0], port + 2)]
        node.environment["PATH"] = f"{self.work}:{os.environ['PATH']}"
        self.addCleanup(node.kill)
        node.start()
        self.wait_ready()
        env = {"BESSEMER_CA_FILE": report["ca_file"], "BESSEMER_PROJECT": "p"}
        access = {"token": self.create_project(), "env": env, "status": 0}
        (self.work / "hello.sh").write_text("echo hello from $ORIGIN")
        self.cli("code", "upload", "hello", self.work / "hello.sh", **access)
        log = self.cli("task", "submit", "hello", "--follow", **access).stdout
        self.assertIn("hello from mirror", log)
