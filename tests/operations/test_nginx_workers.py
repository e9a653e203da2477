"""Workers behind nginx: the manual's configuration, and the errors when a call is not forwarded."""

import contextlib
import json
import os
import signal
import sys

import pytest

from testkit import ROOT, binary, dev_cluster, execute, free_ports, nginx, own_environment, spawn
from worker_command_support import Worker

pytestmark = pytest.mark.slow

TASKS = """
import bessemer

@bessemer.task
def double(number):
    return 2 * number

if __name__ == "__main__":
    print([double.submit(number).result() for number in range(3)])
"""


@pytest.fixture
def cluster(tmp_path):
    with dev_cluster(tmp_path / "cluster", tls=True) as started:
        yield started


def environment(cluster, url):
    return own_environment() | {
        "BESSEMER_URL": url,
        "BESSEMER_CA_FILE": cluster.info["ca_file"],
        "BESSEMER_PROJECT": cluster.info["project_id"],
        "BESSEMER_TOKEN": cluster.info["token"],
        "PYTHONPATH": str(ROOT / "sdk/python/src"),
    }


@pytest.fixture
def start_worker(cluster, tmp_path):
    (tmp_path / "tasks.py").write_text(TASKS)
    token = json.loads(cluster.cli("token", "create", "--worker", "--json").stdout)["token"]
    with contextlib.ExitStack() as workers:

        def start(url):
            log = tmp_path / f"worker-{url.rsplit(':', 1)[1]}.log"
            command = ["env", "-C", tmp_path, binary(), "worker", "tasks", "--app=shop", "-c1"]
            env = environment(cluster, url) | {"BESSEMER_TOKEN": token}
            worker = Worker(spawn(*command, log=log, env=env), log)
            workers.callback(worker.remove)
            return worker

        yield start


@pytest.mark.nightly("long-workers")
def test_a_worker_says_that_a_proxy_does_not_forward_grpc(cluster, start_worker, tmp_path):
    certificate = cluster.directory / "node-1/node.pem"
    ports = {listen: free_ports(1) for listen in ("", "http2", "ssl", "ssl http2")}
    config = f"""
        ssl_certificate {certificate};
        ssl_certificate_key {certificate.with_suffix(".key")};
    """
    for listen, port in ports.items():
        config += f"""server {{
            listen 127.0.0.1:{port} {listen};
            location / {{ proxy_pass {cluster.info["nodes"][0]["http"]}; proxy_http_version 1.1; }}
        }}"""
    with nginx.running(config, tmp_path, ports[""]):
        workers = {
            listen: start_worker(f"{'https' if 'ssl' in listen else 'http'}://127.0.0.1:{port}")
            for listen, port in ports.items()
        }
        for worker in workers.values():
            worker.prints("If it is a load balancer, it must forward gRPC over HTTP/2")
        assert workers["ssl"].process.wait(60) == 8


@pytest.mark.nightly("long-workers")
def test_a_worker_says_that_a_proxy_cannot_reach_a_node(start_worker, tmp_path):
    closed = free_ports(1)
    actions = {502: f"grpc_pass 127.0.0.1:{closed}", 503: "return 503", 504: "return 504"}
    ports = {status: free_ports(1) for status in actions}
    config = "".join(
        f"server {{ listen 127.0.0.1:{port} http2; location / {{ {actions[status]}; }} }}"
        for status, port in ports.items()
    )
    with nginx.running(config, tmp_path, ports[502]):
        workers = [start_worker(f"http://127.0.0.1:{port}") for port in ports.values()]
        for status, worker in zip(ports, workers, strict=True):
            worker.prints(f"a load balancer responded with {status} ")
            assert "must forward gRPC" not in worker.output()


def test_jobs_run_while_nginx_avoids_a_frozen_node(cluster, start_worker, tmp_path, request):
    # nginx tries the servers in the order of the configuration, so the first one is a follower.
    leader = cluster.wait_leader()
    nodes = sorted(cluster.info["nodes"], key=lambda node: node["id"] == leader)
    certificate = cluster.directory / "node-1/node.pem"
    replaced = {
        f"10.0.0.{number}:8080": node["http"].removeprefix("https://")
        for number, node in enumerate(nodes, 1)
    } | {
        "/etc/nginx/bessemer/proxy.pem": str(certificate),
        "/etc/nginx/bessemer/proxy.key": str(certificate.with_suffix(".key")),
        "/etc/nginx/bessemer/ca.pem": cluster.info["ca_file"],
        "bessemer.example.com": "localhost",
    }
    os.kill(nodes[0]["pid"], signal.SIGSTOP)
    request.addfinalizer(lambda: os.kill(nodes[0]["pid"], signal.SIGCONT))

    with nginx.from_manual("cluster/load-balancers.md", tmp_path, replaced) as address:
        worker = start_worker(f"https://{address}").ready()
        env = environment(cluster, f"https://{address}")
        assert execute(sys.executable, tmp_path / "tasks.py", env=env).stdout == "[0, 2, 4]\n"
        assert worker.stop() == 0
    log = (tmp_path / "nginx.log").read_text().splitlines()
    assert any("upstream timed out" in line and "grpcs://" in line for line in log)
