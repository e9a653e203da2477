"""The console's HTTP side on real nodes: files, sessions, streams, TLS and sign-in links."""

import gzip
import http.client
import json
import pathlib
import shutil
import ssl
import tempfile
import unittest
import urllib.parse

import pytest

from testkit import (
    ADMIN_TOKEN,
    ClusterTest,
    Node,
    bessemer,
    dev_cluster,
    wait_until,
)
from testkit.http import Reply, fetch

ASSETS = pathlib.Path(__file__).resolve().parents[2] / "crates/console/assets"
OWN = {"X-Bessemer-Console": "1"}
API = "/ui/api/v1/projects/p"


def sign_in(url: str, token: str) -> Reply:
    return fetch(url, "POST", "/ui/session", json.dumps({"token": token}).encode(), OWN)


def session_of(reply: Reply) -> dict[str, str]:
    """The headers of the console's requests after a sign-in."""
    (cookie,) = [one for one in reply.headers.get_all("Set-Cookie") if "Max-Age=0" not in one]
    return {**OWN, "Cookie": cookie.split(";")[0]}


def status(node: Node, path: str, headers: dict[str, str]) -> int:
    return fetch(node.url, "GET", path, headers=headers).status


def without_dev_cluster(directory: pathlib.Path) -> dict[str, str]:
    """Variables that keep a developer's own cluster from supplying a default project."""
    return {"XDG_DATA_HOME": str(directory)}


class ThreeNodes(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = ClusterTest()
        cls.addClassCleanup(cls.cluster.doCleanups)
        cls.nodes = cls.cluster.start_cluster(3, log_level="debug,openraft=error")
        cls.addClassCleanup(lambda: [node.stop() for node in cls.nodes])
        cls.token = cls.cluster.create_project()

    def call(self, method: str, path: str, body: object = None) -> dict:
        return self.cluster.ok(self.nodes[0].call(method, f"/v1/projects/p{path}", body))

    def test_every_file_is_embedded_with_a_known_type(self) -> None:
        files = [path for path in ASSETS.rglob("*") if path.suffix in (".js", ".css", ".svg")]
        self.assertGreater(len(files), 10)
        for path in files:
            name = f"/ui/assets/{path.relative_to(ASSETS)}"
            reply = fetch(self.nodes[1].url, "GET", name, headers={"Accept-Encoding": "gzip"})
            self.assertEqual(reply.status, 200, name)
            self.assertRegex(reply.headers["Content-Type"], "^text/(javascript|css)|^image/svg")
            body = gzip.decompress(reply.body) if reply.headers["Content-Encoding"] else reply.body
            self.assertEqual(body, path.read_bytes(), name)

    @pytest.mark.slow
    def test_a_session_holds_on_every_node_until_its_token_is_revoked(self) -> None:
        token = self.call("POST", "/tokens", {"role": "reader", "name": "ann"})
        session = session_of(sign_in(self.nodes[0].url, token["token"]))
        for node in self.nodes:
            shown = fetch(node.url, "GET", "/ui/session", headers=session).json()
            self.assertEqual((shown["node"], shown["name"]), (node.id, "ann"))
            self.assertEqual(shown["token_id"], token["id"])
            self.assertEqual(status(node, f"{API}/queues", session), 200)
            self.assertEqual(fetch(node.url, "PUT", f"{API}/queues/q", b"{}", session).status, 403)

        self.call("PUT", "/codes/slow", {"command": "echo started; sleep 300"})
        (task,) = self.call("POST", "/tasks", {"tasks": [{"code": "slow"}]})["ids"]
        self.addCleanup(self.call, "POST", f"/tasks/{task}/cancel", {})
        connection = http.client.HTTPConnection(self.nodes[2].http, timeout=60)
        self.addCleanup(connection.close)
        connection.request("GET", f"{API}/tasks/{task}/log?follow=true", headers=session)
        log = connection.getresponse()
        self.assertEqual(log.read(8), b"started\n")

        self.call("DELETE", f"/tokens/{token['id']}")
        self.assertRaises((http.client.IncompleteRead, ConnectionError), log.read)
        for node in self.nodes:
            wait_until("401", 30, lambda node=node: status(node, "/ui/session", session) == 401)
            self.assertEqual(status(node, f"{API}/queues", session), 401)
            for secret in token["token"], session["Cookie"].split("=")[1]:
                self.assertNotIn(secret, node.log())

    @pytest.mark.nightly("long-operations")
    def test_failed_sign_ins_are_counted_and_first_visits_are_not(self) -> None:
        node, name = self.nodes[0], "bessemer_auth_failures_total"
        before = node.metric(name)
        self.assertEqual(status(node, "/ui/session", OWN), 401)
        self.assertEqual(node.metric(name), before)
        self.assertEqual(sign_in(node.url, "a-mistyped-token").status, 401)
        self.assertEqual(node.metric(name), before + 1)
        self.assertIn("authentication failed", node.log())
        self.assertNotIn("a-mistyped-token", node.log())

    @pytest.mark.nightly("long-operations")
    def test_a_link_without_a_project_causes_no_denial(self) -> None:
        node, name = self.nodes[0], "bessemer_auth_denials_total"
        before = node.metric(name)
        env = without_dev_cluster(self.cluster.directory)
        link = bessemer("console", "--url", node.url, "--token", self.token, env=env).stdout
        self.assertEqual(link, f"{node.url}/ui/#token={self.token}\n")
        self.assertEqual(node.metric(name), before)

    def test_a_change_is_audited_as_the_token_that_signed_in(self) -> None:
        session = session_of(sign_in(self.nodes[1].url, self.token))
        reply = fetch(self.nodes[1].url, "PUT", f"{API}/queues/audited", b"{}", session)
        self.assertLess(reply.status, 300, reply.body)
        records = json.dumps(self.call("GET", "/audit"))
        self.assertRegex(records, r'\{[^{}]*"token:[^{}]*"audited"')

    @pytest.mark.nightly("long-operations")
    def test_the_command_prints_and_opens_a_link(self) -> None:
        project = self.cluster.ok(self.nodes[0].call("POST", "/v1/projects", {"name": "shop"}))
        link = f"{self.nodes[0].url}/ui/#token={ADMIN_TOKEN}&project={project['id']}"
        self.assertEqual(self.cluster.cli("console", "--project", "shop").stdout, f"{link}\n")
        browser = self.cluster.directory / "browser"
        browser.write_text('#!/bin/sh\necho "$1" > "$0.link"\n')
        browser.chmod(0o755)
        flags = ["--url", self.nodes[0].url, "--token", ADMIN_TOKEN, "--project", project["id"]]
        for program, expected in (browser, 0), (browser.with_name("none"), 1):
            env = {"BROWSER": str(program)}
            done = bessemer("console", "--open", "--json", *flags, env=env, status=None)
            self.assertEqual((done.returncode, json.loads(done.stdout)), (expected, {"url": link}))
        self.assertEqual(browser.with_suffix(".link").read_text(), f"{link}\n")


class OwnNodes(ClusterTest):
    def test_a_session_outlives_a_restart_and_a_quorum_and_the_console_can_be_off(self) -> None:
        first, second = self.create_nodes(2)
        second.config["console"] = False
        for node in first, second:
            node.start()
        self.wait_ready()
        session = session_of(sign_in(first.url, ADMIN_TOKEN))
        for path in "/ui/", "/ui/session", "/ui/api/v1/projects":
            self.assertEqual([status(node, path, session) for node in self.nodes], [200, 404])
        for node in first, second:
            node.kill()
        first.start()
        wait_until("it listens", 60, lambda: first.log().count("serving") == 2)
        self.assertEqual(status(first, "/ui/session", session), 200)
        self.assertEqual(status(first, "/ui/api/v1/cluster", session), 200)

    @pytest.mark.nightly("long-operations")
    def test_the_link_skips_a_stopped_node(self) -> None:
        stopped, running = self.create_nodes(2)
        for node in self.nodes:
            node.start()
        self.wait_ready()
        stopped.kill()
        flags = ["--url", f"{stopped.url},{running.url}", "--token", ADMIN_TOKEN]
        env = without_dev_cluster(self.directory)
        for project in [], ["--project", "shop"]:
            link = bessemer("console", *flags, *project, env=env).stdout
            self.assertEqual(link.partition("/ui/#")[0], running.url, project)

    @pytest.mark.nightly("long-operations")
    def test_the_link_of_a_development_cluster_signs_in_over_tls(self) -> None:
        directory = pathlib.Path(tempfile.mkdtemp(prefix="bessemer-test-"))
        self.addCleanup(shutil.rmtree, directory, ignore_errors=True)
        cluster = dev_cluster(directory, nodes=1, tls=True)
        self.addCleanup(cluster.stop)
        cluster.start()
        info = cluster.reload()
        link = urllib.parse.urlsplit(info["console"])
        fragment = dict(urllib.parse.parse_qsl(link.fragment))
        self.assertEqual((link.path, fragment["project"]), ("/ui/", info["project_id"]))
        trust = ssl.create_default_context(cafile=info["ca_file"])
        connection = http.client.HTTPSConnection(link.netloc, timeout=60, context=trust)
        self.addCleanup(connection.close)
        connection.request("POST", "/ui/session", json.dumps({"token": fragment["token"]}), OWN)
        response = connection.getresponse()
        self.assertEqual(json.load(response)["kind"], "admin")
        for cookie in response.headers.get_all("Set-Cookie"):
            self.assertTrue(cookie.endswith("; HttpOnly; SameSite=Strict; Secure"), cookie)
