"""TLS on real nodes: clients, peers, reloading, and what happens with bad certificates.

The certificates come from the openssl program, as an operator's own would.
"""

import contextlib
import json
import pathlib
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import tempfile
import time
import urllib.request

import pytest

import grpc
from testkit import ADMIN_TOKEN, ClusterTest, Node, bessemer, wait_until

EC_KEY = "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256"
HOSTS = "IP:127.0.0.1"
CONTROL_CHANNEL = b"BSMpeer\x02\x02"
EXPIRY = "bessemer_tls_certificate_expiry_timestamp_seconds"
RELOADED = "bessemer_tls_last_reload_successful"

Pair = tuple[pathlib.Path, pathlib.Path]


def openssl(command: str, *arguments: object) -> None:
    words = ["openssl", *command.split(), *map(str, arguments)]
    subprocess.run(words, check=True, capture_output=True, timeout=60)


def node_names(node: int, cluster: str = "bessemer") -> str:
    return f"{HOSTS},URI:urn:bessemer:{cluster}:node:{node}"


def failures(listener: str, reason: str) -> str:
    return f'bessemer_tls_handshake_failures_total{{listener="{listener}",reason="{reason}"}}'


def address(host_port: str) -> tuple[str, int]:
    host, port = host_port.split(":")
    return host, int(port)


class Authority:
    """A CA in a directory of its own, or an intermediate of `parent`."""

    def __init__(self, directory: pathlib.Path, parent: "Authority | None" = None) -> None:
        self.directory = pathlib.Path(tempfile.mkdtemp(dir=directory))
        self.cert, self.key = self.directory / "ca.pem", self.directory / "ca.key"
        signer = ("-CA", parent.cert, "-CAkey", parent.key) if parent else ()
        openssl(EC_KEY, "-out", self.key)
        subject = f"/CN={self.directory.name}"
        files = ("-key", self.key, "-out", self.cert, *signer)
        openssl("req -x509 -days 400 -addext keyUsage=keyCertSign -subj", subject, *files)

    def issue(self, names: str, days: int = 90, key_command: str = EC_KEY) -> Pair:
        directory = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        cert, key, request = (directory / name for name in ("cert", "key", "csr"))
        with key.open("wb") as output:
            words = ["openssl", *key_command.split()]
            subprocess.run(words, check=True, stdout=output, stderr=subprocess.DEVNULL, timeout=60)
        key.chmod(0o600)
        openssl(f"req -new -subj /CN=n -addext subjectAltName={names} -key", key, "-out", request)
        signer = ("-CA", self.cert, "-CAkey", self.key)
        openssl(f"x509 -req -copy_extensions copy -days {days} -in", request, "-out", cert, *signer)
        return cert, key


class TlsTest(ClusterTest):
    def create(self, count: int = 1, **config: object) -> list[Node]:
        self.create_nodes(count, runner_slots=0, **config)
        self.ca = Authority(self.directory)
        return self.nodes

    def install(self, node: Node, prefix: str, pair: Pair) -> None:
        """Copies a certificate and its key to the node's own files."""
        for key, source in zip((f"{prefix}_cert_file", f"{prefix}_key_file"), pair, strict=True):
            node.config[key] = str(shutil.copy(source, node.directory / key))

    def give_peer_tls(self, node: Node) -> None:
        self.install(node, "peer_tls", self.ca.issue(node_names(node.id)))
        node.config["peer_tls_ca_file"] = str(shutil.copy(self.ca.cert, node.directory))

    def start_https(self, **config: object) -> Node:
        [node] = self.create()
        node.config.update(config)
        self.install(node, "tls", self.ca.issue(HOSTS))
        node.start()
        wait_until("the node is ready", 60, node.is_ready)
        return node

    def hang_up(self, node: Node, **config: object) -> None:
        node.config.update(config)
        node.write_config()
        node.process.send_signal(signal.SIGHUP)

    def wait_log(self, node: Node, text: str) -> None:
        wait_until(f"node {node.id} logs {text!r}", 30, lambda: text in node.log())

    def wait_metric(self, node: Node, name: str, value: float) -> None:
        wait_until(f"{name} is {value}", 30, lambda: node.metric(name) == value)

    def connect(self, host_port: str, pair: Pair | None = None) -> ssl.SSLSocket:
        """A TLS connection without ALPN."""
        context = ssl.create_default_context(cafile=self.ca.cert)
        if pair:
            context.load_cert_chain(*pair)
        plain = socket.create_connection(address(host_port), timeout=30)
        return self.enter(context.wrap_socket(plain, server_hostname="127.0.0.1"))

    def enter(self, connection: socket.socket) -> socket.socket:
        self.addCleanup(connection.close)
        return connection

    def assert_serves(self, node: Node, pair: Pair) -> None:
        served = self.connect(node.http).getpeercert(binary_form=True)
        self.assertEqual(served, ssl.PEM_cert_to_DER_cert(pair[0].read_text()))

    def run_cli(self, *words: object, stdin: str = "", **variables: str) -> tuple[int, str]:
        home = str(self.directory)
        env = {"XDG_CONFIG_HOME": home, "XDG_DATA_HOME": home, "BESSEMER_TOKEN": ADMIN_TOKEN}
        done = bessemer(*words, env=env | variables, stdin=stdin, status=None)
        return done.returncode, done.stdout + done.stderr

    def assert_cli(self, result: tuple[int, str], code: int, text: str = "") -> None:
        self.assertEqual(result[0], code, result[1])
        self.assertIn(text, result[1])

    def curl(self, url: str, *options: str) -> tuple[str, str]:
        """The status and the body."""
        words = ["curl", "-sS", "--noproxy", "*", "--cacert", self.ca.cert, "-w", "%{http_code}"]
        words += ["-H", f"Authorization: OAuth {ADMIN_TOKEN}", *options, url]
        text = subprocess.run(words, capture_output=True, text=True, timeout=30).stdout
        return text[-3:], text[:-3]


def check_health(channel: grpc.Channel) -> bytes:
    with channel:
        return channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=30)


class ClientListener(TlsTest):
    def test_curl_grpcio_and_clients_without_alpn(self) -> None:
        node = self.start_https()
        url = f"https://{node.http}"
        self.assertEqual(self.curl(f"{url}/v1/projects", "-d", '{"id":"p","name":"p"}')[0], "201")
        for path in ("/v1/projects/p/queues", "/3/projects/p/queues", "/2/projects/p/codes"):
            for options in ((), ("--http1.0",), ("--no-alpn",), ("--tls-max", "1.2")):
                self.assertEqual(self.curl(url + path, *options)[0], "200", (path, options))
        credentials = grpc.ssl_channel_credentials(self.ca.cert.read_bytes())
        self.assertEqual(check_health(grpc.secure_channel(node.http, credentials)), b"\x08\x01")

    def test_clear_text_is_refused_in_the_clients_protocol(self) -> None:
        node = self.start_https()
        for _ in range(20):
            reply = node.call("POST", "/v1/projects", {"name": "x" * 200_000})
            self.assertEqual((reply.status, reply.body["code"]), (400, "TlsRequired"))
        self.assertEqual(node.metric(failures("client", "plaintext")), 20)
        self.assertLess(node.log().count("clear text on a TLS port"), 10)
        with self.assertRaises(grpc.RpcError) as refused:
            check_health(grpc.insecure_channel(node.http))
        self.assertIn("Use https://", refused.exception.details())
        self.assertNotIn(ADMIN_TOKEN, node.log())

    @pytest.mark.nightly("long-operations")
    def test_stalled_handshakes_do_not_starve_others(self) -> None:
        node = self.start_https(connections_max=20)
        for index in range(25):
            stalled = self.enter(socket.create_connection(address(node.http)))
            stalled.sendall(b"\x16\x03\x01\x02\x00"[: index % 6])
        self.assertEqual(self.curl(f"https://{node.http}/v1/projects")[0], "200")
        self.assertGreaterEqual(node.metric(failures("client", "timeout")), 15)
        self.assertEqual(node.metric("bessemer_http_connections_refused"), 0)

    @pytest.mark.nightly("long-operations")
    def test_tls_is_enabled_and_then_required_without_a_restart(self) -> None:
        [node] = self.create()
        node.start()
        self.wait_ready()
        self.install(node, "tls", self.ca.issue(HOSTS))
        self.hang_up(node, tls_allow_plaintext=True)
        self.wait_log(node, "TLS settings reloaded")
        self.assertEqual(self.curl(f"https://{node.http}/v1/projects")[0], "200")
        kept = self.enter(socket.create_connection(address(node.http), timeout=30))
        kept.sendall(b"HEAD /livez HTTP/1.1\r\nHost: x\r\n\r\n")
        self.assertIn(b" 200 ", kept.recv(4096))

        self.hang_up(node, tls_allow_plaintext=False, ops_tls=True)
        wait_until("ops uses TLS", 30, lambda: node.ops_get("/livez")[0] == 400)
        self.assertEqual(node.call("GET", "/v1/projects").status, 400)
        kept.sendall(b"HEAD /livez HTTP/1.1\r\nHost: x\r\n\r\n")
        self.assertEqual(kept.recv(4096), b"")
        context = ssl.create_default_context(cafile=self.ca.cert)
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        with urllib.request.build_opener(*handlers).open(f"https://{node.ops}/metrics") as metrics:
            self.assertIn(EXPIRY.encode(), metrics.read())

    @pytest.mark.slow
    def test_a_bad_reload_keeps_the_old_certificate(self) -> None:
        node = self.start_https()
        good, other = self.ca.issue(HOSTS, days=10), self.ca.issue(HOSTS)
        self.install(node, "tls", good)
        self.wait_log(node, "expires within 10 days")
        expiry = node.metric(f'{EXPIRY}{{certificate="client"}}')
        self.assertAlmostEqual((expiry - time.time()) / 86400, 10, delta=0.1)
        truncated = self.directory / "truncated"
        truncated.write_text(good[0].read_text()[:300])
        for pair, message in (
            ((other[0], good[1]), "does not match"),
            ((truncated, good[1]), "is truncated"),
            (self.ca.issue(HOSTS, days=-1), "expired on"),
        ):
            self.install(node, "tls", pair)
            self.wait_log(node, message)
            self.wait_metric(node, f'{RELOADED}{{listener="client"}}', 0)
            self.assert_serves(node, good)
        self.assertEqual(node.log().count("TLS settings not reloaded"), 3)

        self.hang_up(node, tls_cert_file=str(other[0]), tls_key_file=str(other[1]))
        self.wait_metric(node, f'{RELOADED}{{listener="client"}}', 1)
        self.assert_serves(node, other)
        self.hang_up(node, tls_key_file=str(self.directory / "missing"))
        self.wait_metric(node, "bessemer_config_last_reload_successful", 0)
        self.assert_serves(node, other)


class Configuration(TlsTest):
    def check(self, **config: object) -> tuple[int, str]:
        [node] = self.nodes
        saved = dict(node.config)
        node.config.update({k: str(v) if k.endswith("_file") else v for k, v in config.items()})
        path = node.write_config()
        path.chmod(0o600)
        node.config = saved
        return self.run_cli("config", "check", "--config", path, "--runner-slots=0")

    @pytest.mark.nightly("long-operations")
    def test_every_key_format_and_a_combined_file_with_a_chain(self) -> None:
        node = self.start_https()
        intermediate = Authority(self.directory, self.ca)
        for index, command in enumerate(
            (
                "genrsa -traditional 2048",
                "ecparam -genkey -name secp384r1",
                "genpkey -algorithm ED25519",
            )
        ):
            pair = intermediate.issue(HOSTS, key_command=command)
            text = "".join(path.read_text() for path in (pair[1], intermediate.cert, pair[0]))
            combined = self.directory / f"combined-{index}.pem"
            combined.write_bytes(("\ufeff" + text.replace("\n", "\r\n") + "the end").encode())
            self.hang_up(node, tls_cert_file=str(combined), tls_key_file=str(combined))
            count = index + 1
            wait_until(command, 30, lambda n=count: node.log().count("settings reloaded") == n)
            self.assert_serves(node, pair)
            target = ("--url", f"https://{node.http}", "--ca-file", self.ca.cert)
            self.assert_cli(self.run_cli("project", "list", *target), 0)

    def test_bad_files_are_usage_errors(self) -> None:
        [node] = self.create()
        self.give_peer_tls(node)
        cert, key = self.ca.issue(HOSTS)
        encrypted, legacy = self.directory / "encrypted", self.directory / "legacy"
        openssl("pkey -aes256 -passout pass:secret -in", key, "-out", encrypted)
        openssl("ec -aes256 -passout pass:secret -in", key, "-out", legacy)
        self.assert_cli(self.check(tls_cert_file=cert), 2, "tls_key_file is missing")
        self.assert_cli(self.check(ops_tls=True), 2, "tls_cert_file is missing")
        self.assert_cli(self.check(peer_tls_ca_file=key), 2, "contains no PEM certificate")
        for pair, message in (
            ((cert, encrypted), "encrypted keys are not supported"),
            ((cert, legacy), "encrypted keys are not supported"),
            ((key, cert), "contains no PEM certificate"),
            ((cert, self.ca.key), "does not match"),
            ((cert, self.directory), "cannot read tls_key_file"),
            (self.ca.issue(HOSTS, days=-1), "expired on"),
        ):
            result = self.check(tls_cert_file=pair[0], tls_key_file=pair[1])
            self.assert_cli(result, 2, message)
            self.assertNotIn(key.read_text().splitlines()[1], result[1])
        for pair, message in (
            ((cert, key), "URI:urn:bessemer:bessemer:node:1"),
            (self.ca.issue(node_names(2)), "is not for this node"),
            (self.ca.issue(node_names(1, "other")), "is not for this node"),
            (Authority(self.directory).issue(node_names(1)), "is not signed by a CA in"),
        ):
            result = self.check(peer_tls_cert_file=pair[0], peer_tls_key_file=pair[1])
            self.assert_cli(result, 2, message)
        self.install(node, "peer_tls", self.ca.issue(node_names(2)))
        node.start()
        self.assertEqual(node.process.wait(60), 2)
        self.assertIn("is not for this node", node.log())

    def test_warnings_name_the_fix(self) -> None:
        [node] = self.create(http_advertise="mq:1", peer_advertise="mq:2")
        self.assert_cli(self.check(http_listen="0.0.0.0:1"), 2, "or tls_allow_plaintext = true")
        accepted = self.check(http_listen="0.0.0.0:1", tls_allow_plaintext=True)
        self.assert_cli(accepted, 0, "Set tls_cert_file")
        self.assert_cli(self.check(insecure_peers=True), 0, "Set peer_tls_cert_file")
        self.give_peer_tls(node)
        self.install(node, "tls", self.ca.issue(HOSTS))
        node.config.update(http_listen="0.0.0.0:1", peer_listen="0.0.0.0:2")
        secure = self.check(admin_token="", tls_ca_file=self.ca.cert)
        self.assert_cli(secure, 0)
        self.assertNotRegex(secure[1], "tls|clear text|chmod")
        self.assert_cli(self.check(peer_tls_mode="prefer"), 2, "insecure_peers = true")
        moving = {"peer_tls_mode": "accept", "insecure_peers": True}
        self.assert_cli(self.check(**moving), 0, "accept, prefer, require")
        self.assert_cli(self.check(**moving, admin_token=""), 2, "admin_token is missing")
        self.assert_cli(self.check(tls_allow_plaintext=True), 0, "Remove it once")
        foreign = Authority(self.directory).cert
        self.assert_cli(self.check(tls_ca_file=foreign), 0, "no CA in tls_ca_file")
        pathlib.Path(node.config["tls_key_file"]).chmod(0o640)
        self.assert_cli(self.check(), 0, "chmod 600")


class Clients(TlsTest):
    def test_the_cli_its_streams_and_the_benchmark(self) -> None:
        node = self.start_https()
        url, ca = f"https://{node.http}", self.ca.cert
        create = ("context", "create", "c", "--url", url, "--ca-file", ca, "--project", "shop")
        self.assert_cli(self.run_cli(*create), 0)
        self.assert_cli(self.run_cli("project", "create", "shop", "--context", "c"), 0)
        target = {"BESSEMER_URL": url, "BESSEMER_CA_FILE": str(ca), "BESSEMER_PROJECT": "shop"}
        self.assert_cli(self.run_cli("queue", "feed", "q", stdin="a\nb\n", **target), 0)
        self.assert_cli(self.run_cli("pool", "list", **target), 0)
        for options in ((), ("--grpc",)):
            short = ("--secs", 1, "--warmup-secs", 0, "--clients", 2, "--json", *options)
            code, text = self.run_cli("bench", "queue", *short, **target)
            self.assertEqual(code, 0, text)
            # An unoptimized program also prints a warning.
            self.assertGreater(json.loads(text.splitlines()[0])["cycles"], 0)

    def test_certificate_errors_are_reported_and_nothing_is_sent(self) -> None:
        node = self.start_https()
        url, foreign = f"https://{node.http}", Authority(self.directory).cert
        token = self.directory / "token"
        token.write_text(ADMIN_TOKEN)
        trusted = ("--ca-file", self.ca.cert)
        for target, options, code, message in (
            (url, (), 8, "--ca-file"),
            (url, ("--ca-file", foreign), 8, f"not signed by a CA in the CA file {foreign}"),
            (url.replace("127.0.0.1", "localhost"), trusted, 8, "is not valid for localhost"),
            (f"https://{node.ops}", trusted, 8, "does not use TLS"),
            (url, ("--ca-file", token), 2, "contains no PEM certificate"),
            (node.url, (), 2, "Use https://"),
        ):
            for command in ("project create x", "queue feed q --project p", "cluster transfer 1"):
                result = self.run_cli(*command.split(), "--url", target, *options)
                self.assert_cli(result, code, message)
            files = ("--token-file", token, "--dir", self.directory / "runner")
            files += ("--insecure-tasks=true",)
            code, text = self.run_cli("runner", "--nodes", target, *files, *options)
            self.assertIn(code, (2, 8), text)
            self.assertIn(message, text)
        system = {"SSL_CERT_FILE": str(self.ca.cert)}
        result = self.run_cli("project", "list", "--json", "--url", url, **system)
        self.assert_cli(result, 0, '"projects":[]')

    @pytest.mark.nightly("long-operations")
    def test_a_remote_runner_runs_a_task(self) -> None:
        directory = pathlib.Path(tempfile.mkdtemp(prefix="bessemer-test-"))
        self.addCleanup(shutil.rmtree, directory, ignore_errors=True)
        token = directory / "token"
        token.write_text("a-token-for-the-tls-runner")
        node = self.start_https(runner_tokens_file=str(token))
        url, ca = f"https://{node.http}", str(self.ca.cert)
        files = {"dir": directory / "runner", "log_file": directory / "log"}
        self.spawn_runner(nodes=url, ca_file=ca, token_file=token, **files)
        self.curl(f"{url}/v1/projects", "-d", '{"id":"p","name":"p"}')
        target = {"BESSEMER_URL": url, "BESSEMER_CA_FILE": ca, "BESSEMER_PROJECT": "p"}
        script = directory / "hello.sh"
        script.write_text("echo over TLS\n")
        upload = ("code", "upload", "hello", script, "--command", "sh hello.sh")
        self.assert_cli(self.run_cli(*upload, **target), 0)
        result = self.run_cli("task", "submit", "hello", "--follow", **target)
        self.assert_cli(result, 0, "over TLS")
        sizes = ("--timed", 1, "--empty", 2, "--package-kib", 300)
        self.assert_cli(self.run_cli("bench", "tasks", *sizes, **target), 0, "first instruction")


class Peers(TlsTest):
    def open_channel(self, node: Node, pair: Pair | None) -> ssl.SSLSocket | None:
        """A connection to the peer port, if the node accepts the certificate."""
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            connection = self.connect(node.peer, pair)
            connection.sendall(CONTROL_CHANNEL)
            if connection.recv(1) == CONTROL_CHANNEL[-1:]:
                return connection
        return None

    @pytest.mark.slow
    def test_only_nodes_of_this_cluster_are_accepted(self) -> None:
        [node] = self.create()
        self.give_peer_tls(node)
        node.start()
        self.wait_ready()
        for pair, message in (
            (None, "sent no certificate"),
            (self.ca.issue(HOSTS), "not for a node of cluster bessemer: its URI names are []"),
            (self.ca.issue(node_names(2, "other")), "urn:bessemer:other:node:2"),
            (self.ca.issue(node_names(2), days=-1), "has expired"),
            (Authority(self.directory).issue(node_names(2)), "not signed by a CA in peer_tls_ca"),
        ):
            self.assertIsNone(self.open_channel(node, pair), message)
            self.wait_log(node, message)
        self.assertEqual(node.metric(failures("peer", "certificate")), 5)
        self.enter(socket.create_connection(address(node.peer))).sendall(CONTROL_CHANNEL)
        self.wait_log(node, "the peer uses clear text")
        for _ in range(100):
            self.enter(socket.create_connection(address(node.peer))).sendall(b"\x16")
        self.assertIsNotNone(self.open_channel(node, self.ca.issue(node_names(2))))

        self.install(node, "peer_tls", self.ca.issue(node_names(2)))
        self.wait_metric(node, f'{RELOADED}{{listener="peer"}}', 0)
        served = self.open_channel(node, self.ca.issue(node_names(2))).getpeercert()
        self.assertIn(("URI", "urn:bessemer:bessemer:node:1"), served["subjectAltName"])

    def test_a_node_cannot_claim_the_id_of_another(self) -> None:
        [node] = self.create()
        self.give_peer_tls(node)
        node.start()
        self.wait_ready()
        for claimed, is_welcome in ((2, True), (3, False)):
            connection = self.open_channel(node, self.ca.issue(node_names(2)))
            hello = struct.pack(">BHBI8s5Q", 1, 0, 1, 8, b"bessemer", claimed, 1, 1, 1, 0)
            connection.sendall(struct.pack(">I", len(hello)) + hello)
            self.assertEqual(b"bessemer" in connection.recv(4096), is_welcome)
        self.wait_log(node, "certificate is for node 2, not node 3")

    @pytest.mark.slow
    def test_a_cluster_moves_to_tls_and_to_a_new_ca_without_restarts(self) -> None:
        nodes = self.create(3)
        for node in nodes:
            node.start()
        self.wait_ready()
        self.create_project()
        posted = []

        def post(node: Node) -> None:
            body, key = {"messages": [{"body": "m"}]}, f"key-{len(posted)}"
            path = "/3/projects/p/queues/q/messages"
            wait_until("a post", 30, lambda: node.call("POST", path, body, key=key).status < 300)
            posted.append(key)

        def apply(node: Node, **config: object) -> None:
            before = node.log().count("TLS settings reloaded")
            self.hang_up(node, **config)
            wait_until("a reload", 30, lambda: node.log().count("TLS settings reloaded") > before)
            for each in nodes:
                post(each)

        for node in nodes:
            self.give_peer_tls(node)
            apply(node, peer_tls_mode="accept")
        for node in nodes:
            apply(node, peer_tls_mode="prefer")
        for node in nodes:
            self.wait_metric(node, 'bessemer_peer_connections{transport="plaintext"}', 0)
            apply(node, peer_tls_mode="require")
        old, self.ca = self.ca, Authority(self.directory)
        both = self.directory / "both.pem"
        both.write_text(old.cert.read_text() + self.ca.cert.read_text())
        for node in nodes:
            apply(node, peer_tls_ca_file=str(both))
        for node in nodes:
            cert, key = self.ca.issue(node_names(node.id))
            apply(node, peer_tls_cert_file=str(cert), peer_tls_key_file=str(key))
        retired = old.issue(node_names(2))
        self.assertIsNotNone(self.open_channel(nodes[0], retired))
        for node in nodes:
            apply(node, peer_tls_ca_file=str(self.ca.cert))
        self.assertIsNone(self.open_channel(nodes[0], retired))
        queue = self.ok(nodes[0].call("GET", "/3/projects/p/queues/q"))["queue"]
        self.assertEqual(queue["size"], len(posted))

    @pytest.mark.nightly("long-operations")
    def test_a_membership_change_follows_the_leader_over_tls(self) -> None:
        nodes = self.create(2)
        for node in nodes:
            self.give_peer_tls(node)
            self.install(node, "tls", self.ca.issue(HOSTS))
            node.start()
        wait_until("the nodes are ready", 60, lambda: all(node.is_ready() for node in nodes))
        target = ("--url", f"https://{nodes[0].http}", "--ca-file", self.ca.cert)
        for leader in (2, 1):
            self.assert_cli(self.run_cli("cluster", "transfer", leader, *target), 0)
        for node in nodes:
            self.assertEqual(node.metric(failures("client", "plaintext")), 0)
