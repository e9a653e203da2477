"""A stand-in for a runner with egress settings, over the runner protocol. It needs no privilege.

It follows its plans as a machine would, and runs no task.
"""

import ipaddress
import struct
import threading

import grpc

JOIN = "/bessemer.v1.RunnerService/Join"
PERIOD_S = 0.15
# A node refuses a runner whose release is too old.
RELEASE = "0.6.0"
VERIFIED_AT_MS = 1_700_000_000_000


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: int | str | bytes) -> bytes:
    """A varint or length-delimited protobuf field."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    data = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(data)) + data


def fixed64(number: int, value: int) -> bytes:
    return varint(number << 3 | 1) + struct.pack("<Q", value)


def address_field(number: int, address: str) -> bytes:
    return varint(number << 3 | 5) + struct.pack("<I", int(ipaddress.IPv4Address(address)))


def decode(data: bytes) -> dict[int, list]:
    """The values of each field of a message: numbers for varints, and otherwise bytes."""
    fields: dict[int, list] = {}
    position = 0

    def take(count: int) -> bytes:
        nonlocal position
        position += count
        return data[position - count : position]

    def number() -> int:
        [byte] = take(1)
        return byte if byte < 128 else byte & 127 | number() << 7

    while position < len(data):
        key = number()
        value = number() if key & 7 == 0 else take({1: 8, 5: 4}.get(key & 7) or number())
        fields.setdefault(key >> 3, []).append(value)
    return fields


class FakeRunner:
    """Joins every group until `stop`. Change its public attributes at any time."""

    def __init__(self, address: str, token: str, groups: int, name: str, **settings) -> None:
        self.name = name
        self.addresses: list[str] = []
        self.provider = "static"
        self.containers = True
        # Not empty: its firewall rules are not in place.
        self.problem = ""
        # Not empty: it cannot hold its addresses.
        self.failure = ""
        # The source that its next verification sees; empty for the expected one.
        self.seen = ""
        # Reported for each project in its plans.
        self.denied = 0
        vars(self).update(settings)
        self._token = token
        self._channel = grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)])
        self._plans: list[dict[int, list]] = [{} for _ in range(groups)]
        # By address: the round of its newest verification, and the wrong source that it saw.
        self._verified: dict[str, tuple[int, str]] = {}
        self._stopping = threading.Event()
        self._join_all()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Leaves, so that nothing waits for its lease to end."""
        if self._stopping.is_set():
            return
        self._stopping.set()
        self._thread.join(60)
        for group in range(len(self._plans)):
            self._join(group, fixed64(3, 2))
        self._channel.close()

    def _run(self) -> None:
        while not self._stopping.wait(PERIOD_S):
            self._join_all()

    def _join_all(self) -> None:
        for group, plan in enumerate(self._plans):
            capabilities = field(1, self.containers) + field(3, self._report(plan))
            capabilities += field(4, RELEASE)
            response = self._join(group, fixed64(3, 1) + field(4, 4) + field(6, capabilities))
            if 3 in response:
                self._plans[group] = decode(response[3][0])

    def _join(self, group: int, offer: bytes) -> dict[int, list]:
        start = field(1, group) + field(2, self.name) + fixed64(3, 1)
        request = field(1, start) + offer + field(5, "default")
        metadata = [("authorization", f"Bearer {self._token}")]
        return decode(self._channel.unary_unary(JOIN)(request, metadata=metadata, timeout=30))

    def _report(self, plan: dict[int, list]) -> bytes:
        report = field(1, plan.get(1, [0])[0]) + field(2, not self.problem) + field(3, self.problem)
        report += b"".join(field(4, self._address(address)) for address in self.addresses)
        for project in plan.get(4, []):
            [number] = struct.unpack("<Q", decode(project)[1][0])
            report += field(5, fixed64(1, number) + field(2, self.denied))
        return report

    def _address(self, address: str) -> bytes:
        first = self._plans[0]
        packed = struct.iter_unpack("<I", b"".join(first.get(2, [])))
        is_held = (int(ipaddress.IPv4Address(address)),) in packed
        wanted = first.get(3, [0])[0]
        if is_held and self._verified.get(address, (-1, ""))[0] < wanted:
            self._verified[address] = (wanted, self.seen)
        report = address_field(1, address) + field(3, self.provider) + field(5, self.failure)
        if self.provider != "external":
            report += address_field(2, "10.0.0." + address.rsplit(".", 1)[1])
        state = "ready" if is_held else "standby"
        if address in self._verified:
            number, seen = self._verified[address]
            wrong = address_field(3, seen) if seen else b""
            report += field(6, field(1, number) + field(2, VERIFIED_AT_MS) + wrong)
            state = "mismatch" if seen else state
        return report + field(4, "failed" if self.failure else state)
