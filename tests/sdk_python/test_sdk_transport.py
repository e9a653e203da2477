"""The Python SDK behind proxies, in outages, inside a task, and with green threads."""

import asyncio
import datetime
import decimal
import email.utils
import json
import math
import os
import socket
import sys
from unittest import mock

import pytest

import bessemer
from bessemer._client import shared_cluster
from bessemer._http import Node
from sdk_tasks import notify
from testkit import ROOT, execute, own_environment
from testkit.receiver import Receiver, Reply, refusing_url

V1 = "/v1/projects/p"
CREATED = Reply(201, body=b'{"ids": ["1"]}')
COMPLETE = Reply(body=b'{"id": "1", "code": "page", "state": "complete", "result_bytes": 1}')
NO_LEADER = Reply(503, body=b'{"code": "NoLeader", "detail": "none"}')
NO_RESULT = Reply(404, body=b'{"code": "ResultMissing", "detail": "none"}')
HTML = {"Content-Type": "text/html"}
JSON = {"Content-Type": "application/json"}
IN_TASK = {"TASK_ID": "9", "TASK_ATTEMPT": "1", "PAYLOAD_FILE": os.devnull}


@pytest.fixture
def node():
    shared_cluster.cache_clear()
    with Receiver() as server:
        target = {"BESSEMER_URL": server.url(""), "BESSEMER_PROJECT": "p", "BESSEMER_TOKEN": "t"}
        server.script(f"{V1}/tasks", CREATED)
        with mock.patch.dict(os.environ, own_environment() | target, clear=True):
            yield server


@pytest.fixture
def one_round():
    """The pause after the first round of tries exceeds every timeout."""
    with mock.patch("bessemer._client.RANDOM.uniform", return_value=1000):
        yield


def test_requests_name_the_sdk(node):
    notify.submit(7)
    (request,) = node.requests(f"{V1}/tasks")
    assert request.headers["User-Agent"] == f"bessemer-python/{bessemer.__version__}"


@pytest.mark.parametrize("status", [200, 202, 302, 403, 502])
def test_a_page_raises_an_error_of_the_sdk(node, one_round, status):
    for path in "tasks", "codes/notify/invoke", "tasks/1/result":
        node.script(f"{V1}/{path}", Reply(status, HTML, b"<html>caf\xe9"))
    is_refusal = status in (302, 403)
    for action, error in [
        (notify.call(7).submit, bessemer.OutcomeUnknown),
        (notify.call(7).invoke, bessemer.OutcomeUnknown),
        (bessemer.TaskHandle("1").result, bessemer.Unavailable),
    ]:
        with pytest.raises(bessemer.Rejected if is_refusal else error, match="not from a node"):
            action()


def test_a_result_waits_through_an_outage_and_may_be_html(node, one_round, caplog):
    node.script(f"{V1}/tasks/1", NO_LEADER, 502, COMPLETE)
    own = Reply(200, {**HTML, "Content-Security-Policy": "sandbox"}, b"<p>own")
    node.script(f"{V1}/tasks/1/result", NO_RESULT, Reply(200, HTML, b"<p>maintenance"), own)
    with mock.patch("bessemer._outage.REPORT_AFTER_SECONDS", 0):
        assert bessemer.TaskHandle("1").result() == "<p>own"
    start, end = caplog.messages[:2]
    assert "has been unavailable" in start
    assert "is available again" in end


def test_the_result_of_a_short_job_takes_one_request(node):
    fields = {"State": "complete", "Code": "other", "Tracestate": "bessemer-codec%3Dtyped"}
    headers = JSON | {f"Bessemer-Task-{name}": value for name, value in fields.items()}
    packed = b'{"$bessemer": "typed", "value": "1.5", "types": [[[], "decimal"]]}'
    node.script(f"{V1}/tasks/1/result", Reply(200, headers, packed))
    assert notify.submit(7).result() == decimal.Decimal("1.5")
    assert asyncio.run(bessemer.TaskHandle("1").aresult()) == decimal.Decimal("1.5")
    paths = [request.path for request in node.requests(f"{V1}/tasks/1/result")]
    assert paths == [f"{V1}/tasks/1/result?stale=true&wait_ms=1000"] * 2
    assert not node.requests(f"{V1}/tasks/1")


@pytest.mark.parametrize("state", ["error", "running"])
def test_only_a_result_that_is_marked_as_complete_counts(node, state):
    headers = JSON | {"Bessemer-Task-State": state}
    node.script(f"{V1}/tasks/1/result", Reply(200, headers, b"1"), Reply(200, JSON, b"2"))
    node.script(f"{V1}/tasks/1", COMPLETE)
    assert bessemer.TaskHandle("1").result() == 2


def test_a_name_leads_past_an_address_that_serves_nothing(node):
    with Receiver() as first:
        first.script(f"{V1}/tasks", NO_LEADER)
        addresses = [("127.0.0.1", server.port) for server in (first, node)]
        found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", address) for address in addresses]
        with mock.patch("socket.getaddrinfo", return_value=found):
            client = bessemer.Client("http://mq.test", timeout=5)
            assert [notify.options(client=client).submit(7).id for _ in range(2)] == ["1", "1"]
        assert len(first.requests(f"{V1}/tasks")) == 1


def test_the_workers_fallback_applies_only_to_the_workers_urls(node, tmp_path):
    file = tmp_path / "fallback"
    with refusing_url() as down, refusing_url() as other:
        os.environ.update(BESSEMER_URL=down, BESSEMER_NODE_URLS=down)
        os.environ["BESSEMER_FALLBACK_URL_FILE"] = str(file)
        with pytest.raises(bessemer.NotApplied):
            notify.submit(7)
        file.write_text(f"{node.url('')}\n")
        assert notify.submit(7).id == "1"
        secure = down.replace("http", "https")
        for url, nodes in (other, down), (secure, secure):
            os.environ.update(BESSEMER_URL=url, BESSEMER_NODE_URLS=nodes)
            with pytest.raises(bessemer.NotApplied):
                notify.submit(7)


def test_only_a_task_waits_for_its_first_connection(node):
    connect, refusals = Node.connect, [ConnectionRefusedError()] * 4

    def restarting(*args):
        if refusals:
            raise refusals.pop()
        return connect(*args)

    with mock.patch.object(Node, "connect", restarting):
        with pytest.raises(bessemer.NotApplied):
            notify.submit(7)
        with pytest.raises(bessemer.Unavailable):
            bessemer.TaskHandle("1").result()
        os.environ.update(IN_TASK)
        assert notify.submit(7).id == "1"


def test_a_task_retries_for_minutes(node):
    node.script(f"{V1}/tasks", NO_LEADER, NO_LEADER, CREATED)
    with mock.patch("bessemer._client.RANDOM.uniform", return_value=100), mock.patch("time.sleep"):
        with pytest.raises(bessemer.NotApplied):
            notify.submit(7)
        os.environ.update(IN_TASK)
        assert notify.submit(7).id == "1"


def test_the_runners_nodes_apply_only_to_the_runners_url(node):
    with refusing_url() as down, refusing_url() as other:
        os.environ.update(BESSEMER_URL=down, BESSEMER_NODE_URLS=f"{down},{node.url()}")
        assert notify.submit(7).id == "1"
        with pytest.raises(bessemer.NotApplied):
            notify.options(client=bessemer.Client(other)).submit(7)
        os.environ["BESSEMER_URL"] = other
        with pytest.raises(bessemer.NotApplied):
            notify.submit(7)


def test_the_name_of_a_group_counts_repeats(node):
    os.environ.update(IN_TASK)
    node.script(f"{V1}/task-groups", CREATED)

    def submit(delay, numbers=(1, 2), key=None):
        calls = map(notify.options(delay=delay).call, numbers)
        return bessemer.group(calls).submit(idempotency_key=key).name

    first = submit(1)
    names = [submit(2, (2, 1)), submit(1, key="k"), submit(1, key="k")]
    assert names == [f"{first}-2", f"{first}-3", f"{first}-3"]
    assert not submit(2, (3,)).startswith(first)
    # A submit that has raised may have been applied, so its repetition must be the same group.
    os.environ.update(TASK_ATTEMPT="2", TASK_EARLY_ID="ea" + "0" * 22)
    with mock.patch("bessemer._groups.send_batches", side_effect=bessemer.OutcomeUnknown("lost")):
        pytest.raises(bessemer.OutcomeUnknown, submit, 3)
    assert [submit(3), submit(4)] == [first, f"{first}-2"]


def test_computed_delays(node):
    node.script(f"{V1}/queues/q/messages", CREATED)
    past = [-0.01, datetime.timedelta(seconds=-1), email.utils.formatdate(0, usegmt=True)]
    cases = [("1", 1), (" 1.5 ", 1.5), ("0.5m", 30), (decimal.Decimal(2), 2)]
    for delay, seconds in cases + [(one, 0) for one in past]:
        assert bessemer.Retry(after=delay).bessemer_retry == seconds
        notify.options(delay=delay).submit(7)
        bessemer.Queue("q").post(1, delay=delay)
        for path, field in ("tasks", "tasks"), ("queues/q/messages", "messages"):
            (sent,) = json.loads(node.bodies(f"{V1}/{path}")[-1])[field]
            assert sent["delay_ms"] == seconds * 1000
    with mock.patch("time.time", return_value=10):
        assert bessemer.Retry(after=email.utils.formatdate(70, usegmt=True)).bessemer_retry == 60
    for delay in "", "soon GMT", "1,5", math.nan, -math.inf, [1]:
        with pytest.raises(ValueError, match="after must be"):
            bessemer.Retry(after=delay)


def test_progress_never_fails_its_task(node, one_round, caplog):
    os.environ.update(IN_TASK)
    path = f"{V1}/tasks/9/progress"
    node.script(path, Reply(body=b"{}"))
    for given, sent in [
        ((101, "rows"), [100, "rows"]),
        ((-1, 7), [0, "7"]),
        ((math.nan, "\ud800"), [0, "?"]),
        ((math.inf, "€" * 400), [100, "€" * 341]),
    ]:
        bessemer.current().progress(*given)
        assert list(json.loads(node.bodies(path)[-1]).values()) == sent
    node.script(path, NO_LEADER, 403)
    for percent in 1, 2, None:
        bessemer.current().progress(percent)
    assert caplog.text.count("Cannot report progress") == 3


# The stalled server is a greenlet, so it runs again only if the blocked post yields.
GREEN = """
import socket, ssl, threading, time
import bessemer

def serve():
    with context.wrap_socket(listener.accept()[0], server_side=True) as peer:
        for _ in range(2):
            data = peer.recv(1)
            time.sleep(0.1)
            while not data.endswith(b"]}"):
                data = data[-1:] + peer.recv(1 << 16)
            peer.sendall(b'HTTP/1.1 201 Created\\r\\nContent-Length: 13\\r\\n\\r\\n{"ids":["1"]}')

context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("cert.pem", "key.pem")
listener = socket.socket()
listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)  # Keeps the buffers small.
listener.bind(("127.0.0.1", 0))
listener.listen()
threading.Thread(target=serve, daemon=True).start()
url = f"https://127.0.0.1:{listener.getsockname()[1]}"
queue = bessemer.Queue("q", client=bessemer.Client(url, project="p", token="t", ca_file="cert.pem"))
print(queue.post("x" * 1_000_000), queue.post("on the same connection"))
"""
PATCHES = {
    "eventlet": "import eventlet; eventlet.monkey_patch()",
    "gevent": "import gevent.monkey; gevent.monkey.patch_all()",
}


@pytest.mark.parametrize("library", PATCHES)
def test_a_stalled_post_lets_other_green_threads_run(tmp_path, library):
    issue = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node "
        "-keyout key.pem -out cert.pem -addext subjectAltName=IP:127.0.0.1"
    )
    execute(*issue.split(), cwd=tmp_path)
    env = {"PYTHONPATH": str(ROOT / "sdk/python/src"), "EVENTLET_NO_GREENDNS": "yes"}
    program = PATCHES[library] + GREEN
    assert (
        execute(sys.executable, "-c", program, cwd=tmp_path, env=env, timeout=30).stdout == "1 1\n"
    )
