"""A cluster that starts with default settings behind proxies that delay all peer traffic."""

import asyncio
import contextlib
import threading
import time

import pytest

from testkit import STABLE_LEADER, ClusterTest, wait_until

ROUND_TRIP_S = 0.060
LOOKUP_S = 0.500


async def forward(reader, writer):
    """Copies one direction of a connection, with each chunk half a round trip late."""
    chunks = asyncio.Queue()

    async def deliver():
        while True:
            due, data = await chunks.get()
            await asyncio.sleep(due - time.monotonic())
            if not data:
                return
            writer.write(data)
            await writer.drain()

    async def receive():
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                chunks.put_nowait((time.monotonic() + ROUND_TRIP_S / 2, data))
        chunks.put_nowait((0, b""))

    with contextlib.closing(writer), contextlib.suppress(OSError):
        await asyncio.gather(receive(), deliver())


class SlowProxies:
    """One loopback proxy per target. A new connection also waits for a lookup and TCP setup."""

    def __init__(self, targets):
        self.addresses = []
        self.listening = threading.Event()
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=asyncio.run, args=[self.run(targets)], daemon=True)
        self.thread.start()
        if not self.listening.wait(30):
            raise TimeoutError("the proxies did not start")

    async def run(self, targets):
        servers = [await self.listen(target) for target in targets]
        self.addresses = [f"127.0.0.1:{server.sockets[0].getsockname()[1]}" for server in servers]
        self.listening.set()
        # No executor thread: starting one races with the fork of a node.
        while not self.stopping.is_set():
            await asyncio.sleep(0.05)
        for server in servers:
            server.close()
        # The nodes are gone, so every connection ends by itself.
        while connections := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(connections)

    async def listen(self, target):
        async def serve(reader, writer):
            with contextlib.closing(writer), contextlib.suppress(OSError):
                await asyncio.sleep(LOOKUP_S + ROUND_TRIP_S)
                far_reader, far_writer = await asyncio.open_connection(*target.split(":"))
                await asyncio.gather(forward(reader, far_writer), forward(far_reader, writer))

        return await asyncio.start_server(serve, "127.0.0.1", 0)

    def stop(self):
        self.stopping.set()
        self.thread.join(30)


def accepts_writes(node):
    """The log rejects a change to a missing project with 404."""
    return node.call("PATCH", "/v1/projects/missing", {"quota": {}}).status == 404


@pytest.mark.serial
class SlowLinksTest(ClusterTest):
    def test_cold_start_with_a_60_ms_round_trip_and_a_500_ms_lookup(self):
        nodes = self.create_nodes()
        proxies = SlowProxies([node.peer for node in nodes])
        self.addCleanup(proxies.stop)
        members = [
            {"id": node.id, "peer": address, "http": node.http}
            for node, address in zip(nodes, proxies.addresses, strict=True)
        ]
        for node, member in zip(nodes, members, strict=True):
            node.config.update(members=members, peer_advertise=member["peer"])
            for key in STABLE_LEADER:
                del node.config[key]
            node.start()
            self.addCleanup(node.kill)  # before the proxies stop
        self.wait_ready()
        # A follower may still be dialing the stream that forwards its writes to the new leader.
        wait_until("every node accepts writes", 60, lambda: all(map(accepts_writes, nodes)))
        token = self.create_project()
        term = self.leader().metric("bessemer_raft_term")
        for node in nodes * 8:
            body = {"messages": [{"body": "x"}]}
            self.ok(node.call("POST", "/3/projects/p/queues/q/messages", body, token))
        for node in nodes:
            queue = self.ok(node.call("GET", "/3/projects/p/queues/q", token=token))["queue"]
            self.assertEqual(queue["size"], 24)
            self.assertEqual(node.metric("bessemer_raft_term"), term, "an election under load")
