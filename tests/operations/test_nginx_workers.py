"""A worker and the SDK behind the manual's nginx configuration, while a node is frozen."""

import json
import os
import signal
import sys

import pytest

from testkit import ROOT, binary, dev_cluster, execute, nginx, own_environment, spawn
from worker_command_support import Worker

TASKS = """
import bessemer

@bessemer.task
def double(number):
    return 2 * number

if __name__ == "__main__":
    print([double.submit(number).result() for number in range(3)])
"""


@pytest.mark.slow
def test_jobs_run_while_nginx_passes_over_a_frozen_node(tmp_path, request):
    (tmp_path / "tasks.py").write_text(TASKS)
    cluster = dev_cluster(tmp_path / "cluster", tls=True).__enter__()
    request.addfinalizer(cluster.__exit__)
    token = json.loads(cluster.cli("token", "create", "--worker", "--json").stdout)["token"]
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

    with nginx.from_manual("load-balancers.md", tmp_path, replaced) as address:
        env = own_environment() | {
            "BESSEMER_URL": f"https://{address}",
            "BESSEMER_CA_FILE": cluster.info["ca_file"],
            "BESSEMER_PROJECT": cluster.info["project_id"],
            "BESSEMER_TOKEN": cluster.info["token"],
            "PYTHONPATH": str(ROOT / "sdk/python/src"),
        }
        log = tmp_path / "worker.log"
        command = ["env", "-C", tmp_path, binary(), "worker", "tasks", "--processes=1"]
        worker = Worker(spawn(*command, log=log, env=env | {"BESSEMER_TOKEN": token}), log)
        request.addfinalizer(worker.remove)
        worker.ready()
        assert execute(sys.executable, tmp_path / "tasks.py", env=env).stdout == "[0, 2, 4]\n"
        assert worker.stop() == 0
    assert "upstream timed out" in (tmp_path / "nginx.log").read_text()
