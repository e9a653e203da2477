"""`bessemer cluster init`, `add-node` and `renew`: their files, and clusters started from them."""

import pathlib
import pwd
import re
import resource
import shutil
import signal
import stat
import tomllib

import pytest

import sqs_support
from testkit import binary, free_ports, wait_until
from tls_support import GeneratedNode, GeneratingTest

LOCAL = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
NODE_MODES = {
    "bessemer.toml": 0o600, "admin.token": 0o600, "encryption.key": 0o600, "node.key": 0o600,
    "node.pem": 0o644, "ca.pem": 0o644,
}


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


@pytest.mark.nightly("long-operations")
class ClusterInitTest(GeneratingTest):
    def snapshot(self):
        return {path: path.is_file() and path.read_bytes() for path in self.work.rglob("*")}

    def refused(self, words, message, status=2, **options):
        before = self.snapshot()
        done = self.run_program(binary(), "cluster", *words.split(" "), status=status, **options)
        self.assertIn(message, done.stderr, words)
        self.assertEqual(self.snapshot(), before, words)

    def config(self, node):
        return tomllib.loads((self.out / f"node-{node}/bessemer.toml").read_text())

    def check_config(self, node):
        path = self.out / f"node-{node}/bessemer.toml"
        self.assertEqual(self.run_program(binary(), "config", "check", "--config", path).stderr, "")

    def openssl(self, words, status=0):
        return self.run_program("openssl", *words.split(), status=status)

    def verify(self, node, options="", ca_file="bessemer-cluster/ca.pem", status=0):
        chain = f"bessemer-cluster/node-{node}/node.pem"
        for purpose in ("sslserver", "sslclient"):
            checks = f"-x509_strict -purpose {purpose} {options}"
            self.openssl(f"verify {checks} -CAfile {ca_file} -untrusted {chain} {chain}", status)

    def own_ca(self, name, key="ecparam -name prime256v1 -genkey", options=""):
        (self.work / f"{name}.key").write_text(self.openssl(key).stdout)
        self.openssl(
            f"req -x509 -key {name}.key -out {name}.pem -subj /O=Company/CN={name} -days 900 "
            f"-addext keyUsage=critical,keyCertSign {options}"
        )

    def own_certificate(self, host, names):
        self.openssl(
            f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {host}.key "
            f"-out {host}.pem -subj /CN=node -days 90 -CA root.pem -CAkey root.key "
            f"-addext basicConstraints=CA:FALSE -addext subjectAltName={names}"
        )

    @pytest.mark.slow
    @pytest.mark.root
    def test_generated_nodes_form_a_cluster_run_a_task_and_accept_a_fourth(self):
        port = free_ports(3)
        ports = ("--http-port", port, "--peer-port", port + 1, "--ops-port", port + 2)

        def start(report):
            nodes = [GeneratedNode(self.work, report, node, port + 2) for node in report["nodes"]]
            for node in nodes:
                self.check_config(node.id)
                self.addCleanup(node.kill)
                node.start()
            return nodes

        report = self.generate("init", *LOCAL, *ports)
        self.nodes = start(report)
        self.wait_ready()
        env = {
            "BESSEMER_URL": ",".join(node.url for node in self.nodes),
            "BESSEMER_CA_FILE": report["ca_file"],
            "BESSEMER_TOKEN": self.nodes[0].admin_token,
        }
        user = env | {"BESSEMER_TOKEN": self.create_project("p"), "BESSEMER_PROJECT": "p"}
        script = f"id -u; cat {self.out}/ca.key {self.out}/node-*/*.key 2> /dev/null | wc -c"
        script += """
            curl -sS -o /dev/null -w '%{http_code}\\n' --cacert "$BESSEMER_CA_FILE" \\
                "$BESSEMER_URL/v1/projects"
        """
        (self.work / "who.sh").write_text(script)
        self.run_program(binary(), "code", "upload", "who", "who.sh", env=user)
        log = self.run_program(binary(), "task", "submit", "who", "--follow", env=user).stdout
        self.assertIn(f"{pwd.getpwnam('nobody').pw_uid}\n0\n401\n", log)
        key = sqs_support.create_key(self.nodes[0], "p")
        sqs = sqs_support.client(self.nodes[2].url, key, verify=report["ca_file"])
        self.addCleanup(sqs.close)
        queue_url = sqs.create_queue(QueueName="q")["QueueUrl"]
        self.assertEqual(queue_url, f"{self.nodes[2].url}/{key.account}/q")

        added = self.generate("add-node", "127.0.0.4")
        [fourth] = start(added)
        wait_until("node 4 runs", 60, lambda: fourth.ops_get("/livez")[0] == 200)
        self.run_program(binary(), *added["join_command"].split()[1:], env=env)
        self.wait_ready([fourth])

        def voters():
            members = self.ok(fourth.call("GET", "/v1/cluster"))["members"]
            return [member["node"] for member in members if member["voter"]]

        wait_until("node 4 votes", 60, lambda: voters() == [1, 2, 3, 4])
        self.assertEqual(fourth.metric('bessemer_peer_connections{transport="plaintext"}'), 0)

    @pytest.mark.quick
    def test_files_are_private_whatever_the_umask_and_no_secret_is_printed(self):
        for umask in (0o000, 0o277):
            shutil.rmtree(self.out, ignore_errors=True)
            printed = self.run_program(binary(), "cluster", "init", "a,b,c", umask=umask).stdout
            printed += self.run_program(binary(), "cluster", "add-node", "d", umask=umask).stdout
            self.assertIn("bessemer cluster join 4 --peer d:7080 --http d:8080", printed)
            self.assertEqual((mode(self.out), mode(self.out / "ca.key")), (0o700, 0o600))
            for node in (self.out / f"node-{number}" for number in (1, 2, 3, 4)):
                self.assertEqual(mode(node), 0o700)
                self.assertEqual({file.name: mode(file) for file in node.iterdir()}, NODE_MODES)
                for name in ("admin.token", "encryption.key"):
                    self.assertEqual((node / name).read_text(), (self.out / name).read_text())
                    self.assertNotIn((node / name).read_text().strip(), printed)
        self.assertEqual(self.config(1)["encryption_key_file"], "/etc/bessemer/encryption.key")
        self.assertEqual(len(self.config(1)["members"]), 3)
        self.assertNotIn("members", self.config(4))

    def test_names_and_addresses_give_valid_configurations_and_certificates(self):
        hosts = ("MQ1.example.com", "10.0.0.2", "203.0.113.3", "[fd00::4]", "2001:db8::5")
        self.generate("init", *hosts, "--in-place", "--name", "lb.example.com", "--groups", 8)
        listeners = ["0.0.0.0", "10.0.0.2", "0.0.0.0", "[fd00::4]", "[::]"]
        for node, (host, listener) in enumerate(zip(hosts, listeners, strict=True), 1):
            self.check_config(node)
            self.assertEqual(self.config(node)["http_listen"], f"{listener}:8080")
            self.assertEqual(self.config(node)["ops_listen"], "127.0.0.1:9080")
            self.verify(node, f"-verify_{'hostname' if node == 1 else 'ip'} {host.strip('[]')}")
            self.verify(node, "-verify_hostname lb.example.com")
        self.verify(2, "-verify_hostname mq1.example.com", status=2)

    def test_tasks_run_in_containers_or_not_at_all_on_request(self):
        for option, key, value in (
            ("--containers", "container_engine", "/var/run/docker.sock"),
            ("--no-tasks", "runner_slots", 0),
        ):
            self.generate("init", option, "localhost")
            self.check_config(1)
            self.assertEqual(self.config(1)[key], value)
            shutil.rmtree(self.out)

    @pytest.mark.quick
    def test_bad_input_changes_nothing(self):
        self.own_ca("root")
        self.own_ca("other")
        self.own_certificate("leaf", "DNS:leaf")
        for words, message in (
            ("a b A.", "two nodes have the host a"),
            ("localhost 127.0.0.1", "two nodes have the host"),
            ("localhost b", "is a loopback address"),
            ("https://a", "it is a URL"),
            ("a:8080", "it has a port"),
            ("[::1]:8080", "it has a port"),
            ("10.0.0.256", "not a valid IP address"),
            ("0.0.0.0", "cannot connect"),
            ("a/b", "neither a host name"),
            ("a,,b", "neither a host name"),
            ("a --peer-port 8080", "must differ"),
            ("a --days 0", "--days"),
            ("a --groups 17", "groups must be 1 to 16"),
            (f"a --cluster-id {'x' * 65}", "cluster_id must have"),
            ("a --install-dir etc", "absolute path"),
            ("a --dir elsewhere", "--out"),
            ("a --out root.pem", "not an empty directory"),
            ("a --ca-cert root.pem", "needs the CA's key"),
            ("a --ca-key root.key", "--ca-cert"),
            ("a --ca-cert root.pem --ca-key other.key", "does not belong"),
            ("a --ca-cert root.key --ca-key root.key", "no PEM certificate"),
            ("a --ca-cert leaf.pem --ca-key leaf.key", "not a CA"),
        ):
            self.refused(f"init {words}", message)
        self.refused("add-node d", "cluster init")
        self.generate("init", "a", "b", "c")
        self.refused("init d e f", "not an empty directory")
        self.refused("add-node d --id 2", "cannot be reused")
        self.refused("add-node B", "--replaces 2")
        self.refused("add-node d --replaces 9", "has no node 9")
        self.refused("renew 1 9", "has no node 9")
        (self.out / "ca.key").rename(self.work / "offline.key")
        for command in ("add-node d", "renew"):
            self.refused(command, "ca.key is missing")
            self.refused(f"{command} --ca-key other.key", "does not belong")
        added = self.generate("add-node", "b", "--replaces", 2, "--ca-key", "offline.key")
        self.assertIn("cluster replace 2 --by 4 --peer b:7080", added["join_command"])
        shutil.rmtree(self.out / "node-4")
        self.refused("add-node d --id 4", "cannot be reused")

    def test_a_failed_write_leaves_nothing(self):
        def limit_file_size():
            signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
            resource.setrlimit(resource.RLIMIT_FSIZE, (1500, 1500))

        # Certificates with this many names exceed the limit, and the other files do not.
        names = ",".join(f"{'x' * 60}.{number}.example.com" for number in range(12))
        failure = {"message": "cannot write", "status": 1, "preexec_fn": limit_file_size}
        self.refused(f"init a b c --name {names}", **failure)
        self.generate("init", "a", "b", "c", "--name", names)
        self.refused("add-node d", **failure)
        self.refused("renew", **failure)

    def test_an_own_ca_signs_and_its_key_is_not_copied(self):
        self.own_ca("root", "genrsa -traditional 2048")
        self.own_ca("intermediate", options="-CA root.pem -CAkey root.key")
        self.own_ca("edwards", "genpkey -algorithm ed25519")
        for files in (["root"], ["intermediate", "root"], ["edwards"]):
            names = [f"{files[0]}.key", *(f"{name}.pem" for name in files)]
            text = "".join((self.work / name).read_text() for name in names)
            (self.work / "all.pem").write_text(f"\ufeff{text}a note\n", newline="\r\n")
            self.generate("init", *LOCAL, "--ca-cert", "all.pem", "--ca-key", "all.pem")
            self.check_config(3)
            self.verify(3, ca_file=f"{files[-1]}.pem")
            with_keys = {p.name for p in self.out.rglob("*.*") if "PRIVATE" in p.read_text()}
            self.assertEqual(with_keys, {"node.key"})
            shutil.rmtree(self.out)

    def test_a_cluster_rotates_to_an_own_ca(self):
        self.own_ca("root")
        self.generate("init", *LOCAL)
        self.refused("renew --new-ca --ca-key root.key", "--ca-cert")
        self.refused(f"renew --new-ca --ca-cert root.pem --ca-key {self.out}/ca.key", "not belong")
        self.generate("renew", "--new-ca", "--ca-cert", "root.pem", "--ca-key", "root.key")
        self.refused("renew --new-ca --ca-cert root.pem", "already the cluster's CA")
        self.refused("renew", "--ca-key")
        self.generate("renew", "--ca-key", "root.key")
        self.generate("renew", "--drop-old-ca")
        self.check_config(2)
        self.verify(2, ca_file="root.pem")

    def test_ready_certificates_are_checked_and_installed(self):
        self.own_ca("root")
        self.own_ca("other")
        words = "init a --in-place --cluster-id shop --certs . --ca-cert"
        uri = "URI:urn:bessemer:shop:node:1"
        self.refused(f"{words} root.pem", "a.pem")
        self.own_certificate("a", "DNS:a")
        self.refused(f"{words} root.pem", uri)
        self.own_certificate("a", f"DNS:b,{uri}")
        self.refused(f"{words} root.pem", "not valid for a")
        self.own_certificate("a", f"DNS:a,{uri}")
        self.refused(f"{words} other.pem", "CA file")
        self.generate(*words.split(), "root.pem")
        self.check_config(1)
        installed = pathlib.Path(self.config(1)["tls_cert_file"])
        self.assertEqual(installed.read_text(), (self.work / "a.pem").read_text())

    def test_renew_replaces_only_certificates_and_rotates_the_ca_in_order(self):
        self.generate("init", *LOCAL)
        before = self.snapshot()
        self.generate("renew", 2, "--days", 100)
        changed = {path for path, data in self.snapshot().items() if before.get(path) != data}
        self.assertEqual(changed, {self.out / "node-2/node.pem", self.out / "node-2/node.key"})
        self.openssl(f"x509 -in {self.out}/node-2/node.pem -checkend {99 * 86400}")
        self.openssl(f"x509 -in {self.out}/node-2/node.pem -checkend {101 * 86400}", status=1)

        shutil.copy(self.out / "ca.pem", self.work / "old.pem")
        self.generate("renew", "--new-ca")
        self.verify(1, ca_file="old.pem")
        self.generate("renew", 1, 2)
        self.verify(1, ca_file="old.pem", status=2)
        self.refused("renew --drop-old-ca", "node 3 has no valid certificate from the new CA")
        for node in (1, 2, 3):
            self.verify(node)
            self.check_config(node)
        self.generate("renew", 3)
        self.generate("renew", "--drop-old-ca")
        for node in (1, 2, 3):
            trusted = (self.out / f"node-{node}/ca.pem").read_text()
            self.assertEqual(len(re.findall("BEGIN CERTIFICATE", trusted)), 1)
            self.check_config(node)
