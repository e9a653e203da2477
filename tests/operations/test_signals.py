"""SIGTERM drains with a delay for load balancers; SIGHUP reloads the configuration."""

import json
import pathlib
import signal
import subprocess

import pytest

import testkit

RELOAD_METRIC = "bessemer_config_last_reload_successful"
RUNNER_TOKEN = "the-token-of-a-runner"


def wait_for_text(path, text, count=1):
    testkit.wait_until(
        f"{text!r} in {path.name}",
        30,
        lambda: path.exists() and path.read_text().count(text) >= count,
    )


class Drain(testkit.ClusterTest):
    def start_draining(self, **config):
        """A node that got SIGTERM, reports not ready on both ports, and still takes a post."""
        (node,) = self.create_nodes(1, **config)
        node.environment = {}
        node.start()
        self.wait_ready()
        self.create_project()
        self.assertEqual(node.call("GET", "/readyz", token="").status, 200)
        node.process.terminate()
        testkit.wait_until("not ready", 30, lambda: node.call("GET", "/readyz").status == 503)
        self.assertEqual(node.ops_get("/readyz")[0], 503)
        self.assertEqual(node.call("GET", "/livez", token="").status, 200)
        post = {"messages": [{"body": "a"}]}
        self.ok(node.call("POST", "/v1/projects/p/queues/q/messages", post))
        return node

    @pytest.mark.nightly("long-operations")
    def test_by_default_a_node_serves_for_a_while_and_then_exits(self):
        node = self.start_draining()
        self.assertEqual(node.process.wait(60), 0)
        self.assertNotIn("not drained", node.log())

    def test_long_polls_work_during_the_delay_and_a_second_signal_ends_it(self):
        node = self.start_draining(drain_delay_ms=600_000)
        self.ok(node.call("PUT", "/v1/projects/p/queues/empty", {}))
        polled = node.call("POST", "/v1/projects/p/queues/empty/reservations", {"wait_ms": 50})
        self.assertEqual(self.ok(polled)["messages"], [])
        self.assertEqual(node.stop(), 0)


class Reload(testkit.ClusterTest):
    def spawn(self, *arguments):
        process = subprocess.Popen(
            [testkit.binary(), *map(str, arguments)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env=testkit.own_environment() | testkit.UNISOLATED_ENV,
            preexec_fn=testkit.die_with_parent,
        )
        self.enterContext(process)
        self.addCleanup(process.terminate)
        return process

    def start_logging_to_file(self):
        (node,) = self.create_nodes(1)
        log = node.directory / "node.log"
        node.config["log_file"] = str(log)
        node.start()
        self.wait_ready()
        return node, log

    def reload(self, node, **changes):
        node.config.update(changes)
        node.write_config()
        node.process.send_signal(signal.SIGHUP)

    def test_a_node_applies_what_it_can_and_names_the_rest(self):
        node, log = self.start_logging_to_file()
        tokens = node.directory / "runners"
        tokens.write_text(RUNNER_TOKEN + "\n")
        self.assertEqual(node.call("GET", "/v1/pools", token=RUNNER_TOKEN).status, 401)
        rotated = log.rename(log.with_suffix(".1"))
        self.reload(
            node,
            log_level="info,bessemer_gateway=debug",
            runner_tokens_file=str(tokens),
            connections_max=77,
            admin_token="another-secret-admin-token",
        )
        wait_for_text(log, "configuration reloaded")
        self.assertIn("need a restart: admin_token, connections_max", log.read_text())
        self.assertNotIn("another-secret", log.read_text())
        # A runner's token is known, but has no right to this route.
        testkit.wait_until(
            "the token is known",
            30,
            lambda: node.call("GET", "/v1/pools", token=RUNNER_TOKEN).status == 403,
        )
        wait_for_text(log, "request refused")
        self.assertNotIn("request refused", rotated.read_text())
        self.ok(node.call("GET", "/v1/projects"))

    def test_a_bad_configuration_changes_nothing_but_the_log_is_reopened(self):
        node, log = self.start_logging_to_file()
        good = dict(node.config)
        for changes in (
            {"no_such_key": 1},
            {"log_level": "a=b=c"},
            {"log_file": str(node.directory / "missing" / "log")},
            {"runner_tokens_file": str(node.directory / "missing")},
        ):
            log.unlink()
            node.config = {**good, "log_level": "debug"}
            self.reload(node, **changes)
            wait_for_text(log, "configuration not reloaded")
            testkit.wait_until("a failed reload", 30, lambda: node.metric(RELOAD_METRIC) == 0)
            self.assertEqual(node.call("GET", "/v1/projects/none").status, 404)
            self.assertNotIn("DEBUG", log.read_text())
        node.config = good
        self.reload(node)
        testkit.wait_until("a successful reload", 30, lambda: node.metric(RELOAD_METRIC) == 1)

    def test_a_runner_reloads(self):
        (node,) = self.create_nodes(1)
        token, log, config = (self.directory / name for name in ("token", "log", "runner.toml"))
        token.write_text(RUNNER_TOKEN)
        node.config["runner_tokens_file"] = str(token)
        node.start()
        keys = f'nodes = ["{node.http}"]\ntoken_file = "{token}"\nlog_file = "{log}"\n'
        config.write_text(keys)
        runner = self.spawn("runner", "--config", config, "--dir", self.directory / "run")
        wait_for_text(log, "runner started")
        log.unlink()
        config.write_text(keys + "slots = 9\n")
        runner.send_signal(signal.SIGHUP)
        wait_for_text(log, "need a restart: slots")
        runner.terminate()
        self.assertEqual(runner.wait(60), 0)

    def test_dev_passes_the_signal_on_and_has_no_drain_delay(self):
        (unused,) = self.create_nodes(1)
        root = self.directory / "dev"
        port = unused.http.split(":")[1]
        dev = self.spawn("dev", "--nodes", 1, "--json", "--dir", root, "--http-port", port)
        pid = json.loads(dev.stdout.readline())["nodes"][0]["pid"]
        log = pathlib.Path(root, "node-1", "log")
        dev.send_signal(signal.SIGHUP)
        wait_for_text(log, "configuration reloaded")
        self.assertEqual(json.loads((root / "cluster.json").read_text())["nodes"][0]["pid"], pid)
        dev.terminate()
        self.assertEqual(dev.wait(60), 0)
        self.assertIn("delay=0ns", log.read_text())
