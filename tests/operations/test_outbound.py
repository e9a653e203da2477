"""A node's requests to untidy receivers, to a collector, and through tinyproxy, all on loopback."""

import pathlib
import shutil
import socket
import ssl
import unittest

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
)
from test_push_delivery import Pushing
from test_tls import HOSTS, Authority, openssl
from testkit import ClusterTest, Node, ProjectTest, free_ports, spawn, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver, Reply, Request

PASSWORD = "proxy-password"
P_521 = "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521"


def tls_receiver(pair: tuple[pathlib.Path, pathlib.Path]) -> Receiver:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*pair)
    return Receiver(context)


class Direct(Pushing, ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        cls.receiver = cls.enterClassContext(Receiver())
        cls.unused_proxy = cls.enterClassContext(Receiver())
        cls.cas = cls.trusted, cls.rejected, cls.p521 = [Authority(cls.directory) for _ in range(3)]
        for ca, option in ((cls.trusted, "-addtrust"), (cls.rejected, "-addreject")):
            openssl(f"x509 -trustout {option} serverAuth -in", ca.cert, "-out", ca.directory / "t")
            (ca.directory / "t").replace(ca.cert)
        openssl(P_521, "-out", cls.p521.key)
        openssl("req -x509 -subj /CN=ca -key", cls.p521.key, "-out", cls.p521.cert)
        (file := cls.directory / "cas").write_text("".join(ca.cert.read_text() for ca in cls.cas))
        config = {"push_ca_file": str(file), "otlp_endpoint": cls.receiver.url()}
        [node] = owner.create_nodes(1, **config, **ALLOW_LOOPBACK)
        for name in ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"):
            node.environment[name] = cls.unused_proxy.url()
        return owner.launcher.start().nodes

    def test_a_receiver_with_untidy_headers_gets_a_message_once(self) -> None:
        heads = {"/fold": b"A: b\r\n c", "/space": b"A : b", "/length": b"Content-Length: x"}

        def respond(request: Request) -> None:
            request.connection.sendall(b"HTTP/1.1 200 OK\r\n%b\r\n\r\n" % heads[request.path])

        self.subscribe(*(self.receiver.script(path, respond) for path in heads))
        statuses = self.finished(*self.post("m")).values()
        self.assertEqual({one["status"] for one in statuses}, {"deleted"})
        self.assertEqual([self.receiver.bodies(path) for path in heads], [["m"]] * 3)
        self.assertEqual(self.unused_proxy.connections, 0)

    def test_trust_settings_and_unsupported_algorithms(self) -> None:
        pairs = [ca.issue(HOSTS) for ca in self.cas]
        pairs.append(self.trusted.issue(HOSTS, key_command=P_521))
        self.subscribe(*(self.enterContext(tls_receiver(pair)).url() for pair in pairs), retries=0)
        statuses = self.finished(*self.post("m"))
        self.assertEqual(statuses["s0"]["status"], "deleted", statuses["s0"])
        self.assert_failed(statuses["s1"], 0, "not signed by a trusted CA")
        self.assertIn("trust settings reject serverAuth", self.node.log())
        self.assert_failed(statuses["s2"], 0, "unsupported algorithm (ECDSA P-521)")
        self.assert_failed(statuses["s3"], 0, "unsupported algorithm")

    def test_rejected_spans_do_not_count_as_exported(self) -> None:
        def reject_runs(request: Request) -> Reply:
            [resource] = ExportTraceServiceRequest.FromString(request.body).resource_spans
            count = sum(span.name == "run bad" for span in resource.scope_spans[0].spans)
            partial = {"rejected_spans": count, "error_message": "from the collector " * 5000}
            response = ExportTraceServiceResponse(partial_success=partial)
            return Reply(body=response.SerializeToString())

        def counts() -> list[float]:
            names = ("exported_total", 'dropped_total{reason="rejected"}')
            return [self.node.metric(f"bessemer_spans_{name}") or 0 for name in names]

        self.receiver.script("/v1/traces", reject_runs)
        for code, expected in (("good", [2, 0]), ("bad", [3, 1])):
            self.put_code(code, "true")
            self.output("task", "submit", code, "--traceparent", f"00-{'1' * 32}-{'2' * 16}-01")
            wait_until("the export", 60, lambda expected=expected: sum(counts()) == sum(expected))
            self.assertEqual(counts(), expected)
        wait_until("the warning", 30, lambda: "collector rejected 1 of" in self.node.log())
        self.assertNotIn("from the collector", self.node.log())


@unittest.skipUnless(shutil.which("tinyproxy"), "tinyproxy is not installed")
class Proxied(Pushing, ProjectTest):
    """The proxy connects from 127.0.0.2, so a receiver can tell which way a request came."""

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        cls.ca, port = Authority(cls.directory), free_ports(1)
        settings = f"Port {port}\nListen 127.0.0.1\nBind 127.0.0.2\nBasicAuth user {PASSWORD}\n"
        (file := cls.directory / "proxy.conf").write_text(settings)
        proxy = spawn("tinyproxy", "-d", "-c", file, log=cls.directory / "proxy.log")
        owner.addCleanup(proxy.wait, 60)
        owner.addCleanup(proxy.kill)

        def is_listening() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        wait_until("the proxy listens", 30, is_listening)
        return owner.start_cluster(
            1,
            push_proxy=f"http://user:{PASSWORD}@127.0.0.1:{port}",
            push_proxy_exceptions=["localhost"],
            push_ca_file=str(cls.ca.cert),
            log_level="debug",
            **ALLOW_LOOPBACK,
        )

    def source_of_push(self, receiver: Receiver, host: str = "127.0.0.1") -> str:
        sources = []
        receiver.script("/", lambda it: sources.append(it.connection.getpeername()[0]) or 200)
        self.subscribe(receiver.url("/?a=b", f"u:p@{host}"), retries=0)
        status = self.finished(*self.post("m"))["s0"]
        self.assertEqual(status["status"], "deleted", status)
        request = receiver.requests()[-1]
        self.assertEqual((request.path, request.text), ("/?a=b", "m"))
        self.assertEqual(request.headers["Authorization"], "Basic dTpw")
        self.assertNotIn("Proxy-Authorization", request.headers)
        [source] = sources
        return source

    def test_http_https_and_exceptions(self) -> None:
        for receiver in (Receiver(), tls_receiver(self.ca.issue(f"{HOSTS},DNS:localhost"))):
            self.enterContext(receiver)
            self.assertEqual([self.source_of_push(receiver) for _ in range(2)], ["127.0.0.2"] * 2)
            self.assertEqual(self.source_of_push(receiver, "localhost"), "127.0.0.1")
        self.assertNotIn(PASSWORD, self.node.log())

    def test_the_password_is_redacted(self) -> None:
        config = ("--config", self.node.write_config())
        printed = self.output("config", "print", "--redacted", *config)
        self.assertIn('push_proxy = "<redacted>"', printed)
        wrong = f"--push-proxy=socks5://user:{PASSWORD}@127.0.0.1:1"
        refused = self.bessemer("config", "check", *config, wrong, status=2).stderr
        self.assertIn("push_proxy is not a URL", refused)
        self.assertNotIn(PASSWORD, refused)
