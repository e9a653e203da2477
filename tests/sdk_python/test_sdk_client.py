"""The Python SDK without a cluster: failover against scripted nodes, bad input, and `describe`."""

import asyncio
import datetime
import http.server
import json
import os
import re
import sys
import threading
import tomllib
from unittest import mock

import pytest

import bessemer
from bessemer import NotApplied, OutcomeUnknown, Rejected
from sdk_tasks import echo, flaky, notify, publish
from testkit import ROOT, execute, free_ports, own_environment

BODY = b'{"ids":["1"]}'
RESPONSES = {
    "ok": b"HTTP/1.1 201 Created\r\nContent-Length: 13\r\n\r\n" + BODY,
    "chunked": b"HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n"
    + b"3;x\r\n%s\r\na\r\n%s\r\n0\r\n\r\n" % (BODY[:3], BODY[3:]),
    "unsized": b"HTTP/1.0 201 Created\r\n\r\n" + BODY,
    "cut": b"HTTP/1.1 201 Created\r\nContent-Length: 13\r\n\r\n{",
    "proxy": b"HTTP/1.0 503 Unavailable\r\n\r\n<html>",
    "proxy timeout": b"HTTP/1.0 408 Timeout\r\n\r\n<html>",
    "interim": b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.0 201 Created\r\n\r\n" + BODY,
    "lost": b"",
}


@pytest.fixture(autouse=True)
def no_cluster(tmp_path):
    environment = {**own_environment(), "BESSEMER_DIR": str(tmp_path)}
    with mock.patch.dict(os.environ, environment, clear=True):
        yield


class ScriptedNode(http.server.BaseHTTPRequestHandler):
    """Plays `server.script`, and repeats its last step."""

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        script = self.server.script
        step = script.pop(0) if len(script) > 1 else script[0]
        self.server.keys.append(self.headers["Idempotency-Key"])
        self.server.peers.append(self.client_address)
        self.close_connection = step != "ok"
        if step == "hang":
            self.rfile.read()
        elif step in RESPONSES:
            self.wfile.write(RESPONSES[step])
        else:
            problem = json.dumps({"code": step.split()[1], "detail": step})
            self.wfile.write(f"HTTP/1.0 {step}\r\n\r\n{problem}".encode())

    do_GET = do_POST


@pytest.fixture
def node():
    """The second node of `node.client`. The first is down."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), ScriptedNode) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        server.keys, server.peers = [], []
        urls = [f"http://127.0.0.1:{port}" for port in (free_ports(1), server.server_port)]
        server.client = bessemer.Client(urls, project="p", token="t")
        yield server
        server.shutdown()


@pytest.fixture
def two_rounds():
    """The pause after the second round of tries exceeds every timeout."""
    with mock.patch("bessemer._client.RANDOM.uniform", side_effect=[0, 1000]):
        yield


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("script", "error"),
    [
        (["lost", "ok"], None),
        (["cut", "chunked"], None),
        (["503 NoLeader", "unsized"], None),
        (["429 RateLimited", "ok"], None),
        (["503 NoLeader"], NotApplied),
        (["503 DiskFull", "ok"], NotApplied),
        (["429 RateLimited"], NotApplied),
        (["lost", "503 NoLeader"], OutcomeUnknown),
        (["500 OutcomeUnknown", "429 RateLimited"], OutcomeUnknown),
        (["proxy"], OutcomeUnknown),
        (["proxy timeout"], OutcomeUnknown),
        (["proxy timeout", "interim"], None),
        (["408 RequestTooSlow"], NotApplied),
        (["lost", "401 Unauthorized"], OutcomeUnknown),
        (["lost", "404 CodeMissing"], Rejected),
        (["401 Unauthorized"], Rejected),
    ],
)
def test_not_applied_and_unknown_stay_apart(node, two_rounds, script, error, is_async):
    node.script, call = list(script), notify.options(client=node.client).call(7)
    try:
        assert (asyncio.run(call.asubmit()) if is_async else call.submit()).id == "1"
        assert error is None
    except bessemer.Error as raised:
        assert type(raised) is error
        assert error is not OutcomeUnknown or raised.idempotency_key == node.keys[0]
    (key,) = set(node.keys)
    assert key.startswith("bessemer-auto:")


def test_a_node_that_hangs_is_left(node):
    node.script = ["hang", "ok"]
    with mock.patch("bessemer._client.RESPONSE_SECONDS_MAX", 0.3):
        assert asyncio.run(notify.options(client=node.client).asubmit(7)).id == "1"


def test_a_failed_read_does_not_claim_that_the_task_was_not_applied(node, two_rounds):
    node.script = ["503 NoLeader"]
    with pytest.raises(bessemer.Unavailable) as caught:
        bessemer.TaskHandle("1", client=node.client).status()
    assert caught.type is bessemer.Unavailable


def test_a_connection_is_reused_only_by_its_process(node):
    node.script, call = ["ok"], notify.options(client=node.client).call(7)
    call.submit()
    asyncio.run(call.asubmit())
    with mock.patch("os.getpid", return_value=0):
        call.submit()
    assert node.peers[0] == node.peers[1] != node.peers[2]
    assert len(set(node.keys)) == 3


def test_a_key_cannot_add_a_header(node):
    node.script = ["ok"]
    notify.options(client=node.client, idempotency_key="é\r\nA: b").submit(7)
    assert node.keys == ["%C3%A9%0D%0AA: b"]


def test_the_development_token_goes_only_to_its_cluster(node, tmp_path):
    node.script, url = ["ok"], f"http://127.0.0.1:{node.server_port}"
    cluster = {"nodes": [{"http": url}], "project_id": "p", "token": "t"}
    (tmp_path / "cluster.json").write_text(json.dumps(cluster))
    assert notify.submit(7).id == "1"
    with pytest.raises(bessemer.ConfigurationError, match="BESSEMER_TOKEN"):
        bessemer.Client("http://127.0.0.1:1", project="p")


def circular():
    value = []
    value.append(value)
    return value


def client(url, **options):
    return bessemer.Client(url, **{"project": "p", "token": "t", **options})


@pytest.mark.parametrize(
    ("action", "message"),
    [
        (lambda: notify.submit(datetime.date.min), "notify(): argument user_id has the type date"),
        (lambda: notify.submit({"a": [1, float("nan")]}), "argument user_id['a'][1] is nan"),
        (lambda: notify.submit({1: 2}), "argument user_id has the key 1"),
        (lambda: notify.submit("\ud800"), "argument user_id is not Unicode"),
        (lambda: notify.submit(circular()), "is circular"),
        (lambda: echo.submit(data=b""), "['data'] has the type bytes"),
        (lambda: notify.submit(), "missing a required argument: 'user_id'"),
        (lambda: notify.submit("x" * 2**20), "the limit is 1,048,576"),
        (lambda: notify.options(kee="a"), "Unknown option 'kee'"),
        (lambda: notify.options(delay="soon"), "delay must be"),
        (lambda: notify.options(timeout=-1), "timeout must be"),
        (lambda: notify.options(priority=9), 'priority must be "low", "medium" or "high", not 9'),
        (lambda: notify.options(label=9), "label must be a string"),
        (lambda: notify.options(replace="yes"), "replace must be True or False"),
        (lambda: bessemer.Queue("q").post(1, priority="high"), "priority must be a whole number"),
        (lambda: bessemer.task(rate=100), "rate must be a rate"),
        (lambda: bessemer.task(secrets="KEY"), "secrets must be a list"),
        (lambda: bessemer.group([notify(7)]), "Expected function.call"),
        (lambda: bessemer.group([]).then(publish, {1}), "argument album has the type set"),
        (
            lambda: bessemer.group(
                [echo.options(member=1, client=client("localhost")).call()] * 2
            ).submit(),
            "Two members",
        ),
        (lambda: bessemer.Queue("q").post({"a": b""}), "body['a'] has the type bytes"),
        (lambda: notify.submit(7), "No cluster is configured"),
        (lambda: client("ftp://localhost"), "is not https://host:port"),
        (lambda: client("localhost", token="a\nb"), "control or non-ASCII"),
        (lambda: client("https://localhost", ca_file=os.devnull), "Cannot use the CA file"),
    ],
)
def test_bad_input_is_named(action, message):
    errors = (TypeError, ValueError, bessemer.ConfigurationError)
    with pytest.raises(errors, match=re.escape(message)):
        action()


def test_a_function_is_callable_without_a_cluster():
    assert notify(7) == "notified 7"
    stand_in = mock.Mock()
    assert echo(1, stand_in) == [(1, stand_in), {}]
    with pytest.raises(bessemer.Retry):
        flaky(0)


def test_the_methods_of_celery_point_to_submit():
    for name in "delay", "apply_async":
        with pytest.raises(AttributeError, match="submit"):
            getattr(notify, name)


def test_a_payload_that_does_not_fit_is_an_error():
    class Context:
        client_context = mock.Mock(custom={})
        get_remaining_time_in_millis = None

    for event in {"detail-type": "Scheduled Event"}, {"args": 1}:
        with pytest.raises(bessemer.PermanentError, match="payload"):
            notify(event, Context())
    with pytest.raises(bessemer.PermanentError, match=r"too many positional arguments\.$"):
        notify({"args": [1, 2]}, Context())
    assert notify({"kwargs": {"user_id": 7}}, Context()) == "notified 7"


def describe(directory, source, status):
    (directory / "tasks.py").write_text(f"\ufeffimport bessemer\n{source}", newline="\r\n")
    command = [sys.executable, "-m", "bessemer.describe", "tasks"]
    environment = {"PYTHONPATH": str(ROOT / "sdk/python/src")}
    return execute(*command, cwd=directory, env=environment, status=status)


def test_describe(tmp_path):
    source = """print("noise")
@bessemer.task(name="n", retries=5, rate="100/s", timeout=1.5, max_concurrency=8)
def notify(): ...
urgent, remote = notify.options(priority="high"), bessemer.function("remote")
"""
    found = json.loads(describe(tmp_path, source, 0).stdout)
    settings = {"retries": 5, "retry_delay_max_ms": 600_000, "timeout_ms": 1500}
    settings |= {"concurrency_max": 8, "limits": {"rate": "100/s"}}
    place = {"handler": "tasks.notify", "file": "tasks.py", "line": 3}
    rest = {"rest": False, "rest_keywords": False}
    place["arguments"] = {"min": 0, "max": 0, "parameters": [], **rest}
    assert found["functions"] == [{"name": "n", **place, "settings": settings}]
    workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]
    assert found["sdk"]["version"] == workspace["package"]["version"]


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("@bessemer.task(retrys=1)\ndef a(): ...", "tasks.py:2: TypeError: Unknown option"),
        ("\ndef (", "tasks.py:3: SyntaxError"),
        ("bessemer.function('a').submit()", "tasks.py:2: ConfigurationError: `bessemer deploy`"),
        (
            "c = bessemer.Client('127.0.0.1:1', project='p', token='t')\n"
            "bessemer.Queue('q', client=c).post(1)",
            "tasks.py:3: ConfigurationError: `bessemer deploy`",
        ),
        ("import absent", "tasks.py:2: ModuleNotFoundError"),
        (
            "@bessemer.task\ndef a(): ...\n@bessemer.task(name='a')\ndef b(): ...",
            "tasks.py:4: the name a is also used at tasks.py:2",
        ),
        (
            "import contextlib\n@contextlib.ContextDecorator()\n@bessemer.task\ndef a(): ...",
            "tasks.py:3: put @bessemer.task above",
        ),
    ],
)
def test_describe_gives_the_file_and_line_of_an_error(tmp_path, source, message):
    assert describe(tmp_path, source, 1).stderr.startswith(message)
