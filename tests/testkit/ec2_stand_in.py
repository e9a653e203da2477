"""A stand-in for the three EC2 actions that the egress provider `aws` uses.

It is stricter than moto: it verifies Signature Version 4, and it refuses an AssociateAddress
without `PrivateIpAddress` and `AllowReassociation`. Any other action is an error.

    ec2 = Ec2StandIn("127.0.0.1", 0, lambda public, private: ...)
    ec2.add_interface("eni-1", "02:00:00:00:00:01", ["10.0.0.11"])
    ec2.add_address("203.0.113.1")
    ec2.start()   # give the node `ec2.environment()`
"""

import calendar
import hashlib
import hmac
import re
import socket
import threading
import time
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl
from xml.sax.saxutils import escape

ACCESS_KEY = "AKIDBESSEMERTEST"
SECRET_KEY = "bessemer-test-secret-key"
REGION = "us-east-1"

VERSION = "2016-11-15"
BODY_BYTES_MAX = 1 << 16
CLOCK_SKEW_SECS_MAX = 900
AUTHORIZATION = re.compile(
    r"AWS4-HMAC-SHA256 Credential=([^/]+)/(\S+), ?SignedHeaders=(\S+), ?Signature=([0-9a-f]{64})"
)


@dataclass
class Request:
    """One request. `result` is None while it is in progress, then "ok", "down" or an error code."""

    action: str
    params: dict[str, str]
    client: str
    time: float  # of time.monotonic()
    result: str | None = None


class Ec2Error(Exception):
    def __init__(self, status: int, code: str, message: str):
        super().__init__(message)
        self.status, self.code = status, code


def tag(name: str, text: str) -> str:
    return f"<{name}>{escape(text)}</{name}>"


def signature(method: str, path: str, headers: dict[str, str], body: bytes, scope: str) -> str:
    """Signature Version 4 of a request without a query. `headers` are the signed ones."""
    names = sorted(headers)
    lines = "".join(f"{name}:{' '.join(headers[name].split())}\n" for name in names)
    canonical = [method, path, "", lines, ";".join(names), hashlib.sha256(body).hexdigest()]
    digest = hashlib.sha256("\n".join(canonical).encode()).hexdigest()
    key = f"AWS4{SECRET_KEY}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    text = "\n".join(["AWS4-HMAC-SHA256", headers["x-amz-date"], scope, digest])
    return hmac.digest(key, text.encode(), "sha256").hex()


def authenticate(path: str, headers, body: bytes) -> None:
    refused = Ec2Error(401, "AuthFailure", "AWS was not able to validate the provided credentials")
    match = AUTHORIZATION.fullmatch(headers.get("Authorization", ""))
    if not match:
        raise refused
    key, scope, names, given = match.groups()
    signed = {name: headers.get(name, "") for name in names.split(";")}
    date = signed.get("x-amz-date", "")
    if "host" not in signed or not re.fullmatch(r"\d{8}T\d{6}Z", date):
        raise refused
    if key != ACCESS_KEY or scope != f"{date[:8]}/{REGION}/ec2/aws4_request":
        raise refused
    if not hmac.compare_digest(given, signature("POST", path, signed, body, scope)):
        raise refused
    signed_at = calendar.timegm(time.strptime(date, "%Y%m%dT%H%M%SZ"))
    if abs(time.time() - signed_at) > CLOCK_SKEW_SECS_MAX:
        raise Ec2Error(400, "RequestExpired", "Request has expired.")


class Ec2StandIn:
    """Serves on (`host`, `port`), or on `sock`, a socket that already listens.

    `on_associate(public, private)` is called for each association, one at a time and before any
    request can see it. An association replaces the earlier one of either address.

    Set `throttle` to answer RequestLimitExceeded, and `down` to close connections unanswered.
    With `read_lag_secs`, reads show the associations as they were that long ago.
    """

    def __init__(self, host, port, on_associate, sock=None):
        self.requests: list[Request] = []
        self.throttle = False
        self.down = False
        self.read_lag_secs = 0.0
        self._replaced: list[tuple[float, dict]] = []  # when, and the associations until then
        self._on_associate = on_associate
        self._interfaces: dict[str, tuple[str, list[str]]] = {}  # id: MAC, private addresses
        self._addresses: dict[str, tuple[str, str] | None] = {}  # public: interface id, private
        self._delay_secs = 0.0
        self._lock = threading.RLock()
        self._stopped = threading.Event()
        self._server = ThreadingHTTPServer((host, port), Handler, bind_and_activate=False)
        self._server.socket.close()
        # Not `server_bind`, which looks up the host's name.
        self._server.socket = sock or socket.create_server((host, port))
        self._server.daemon_threads = False
        self._server.stand_in = self
        self._thread = threading.Thread(target=self._server.serve_forever, args=[0.05], daemon=True)
        self.port = self._server.socket.getsockname()[1]
        self.url = f"http://{host}:{self.port}"

    def environment(self) -> dict[str, str]:
        """Variables that point a client here, with the test keys and no metadata lookup."""
        return {
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
            "AWS_SESSION_TOKEN": "",
            "AWS_REGION": REGION,
            "AWS_ENDPOINT_URL_EC2": self.url,
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def add_interface(self, id: str, mac: str, private_addresses: list[str]) -> None:
        """`mac` is that of the machine's interface which has these secondary addresses."""
        with self._lock:
            self._interfaces[id] = (mac.lower(), list(private_addresses))

    def add_address(self, public: str) -> None:
        with self._lock:
            self._addresses.setdefault(public, None)

    def associate(self, public: str, interface_id: str, private: str) -> None:
        """Associates an address, as an operator could."""
        with self._lock:
            self._on_associate(public, private)
            self._replaced.append((time.monotonic(), dict(self._addresses)))
            for other, target in self._addresses.items():
                if target == (interface_id, private):
                    self._addresses[other] = None
            self._addresses[public] = (interface_id, private)

    def association(self, public: str) -> tuple[str, str] | None:
        """The interface id and the private address that `public` maps to."""
        with self._lock:
            return self._addresses[public]

    def delay_next_association(self, seconds: float) -> None:
        """The next AssociateAddress takes effect after `seconds`, even if its client is gone."""
        with self._lock:
            self._delay_secs = seconds

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Closes the socket and waits for requests. A delayed association is dropped."""
        self._stopped.set()
        if self._thread.is_alive():
            self._server.shutdown()
        self._server.server_close()

    def execute(self, action: str, params: dict[str, str]) -> str:
        """The content of the response's root element."""
        if self.throttle:
            raise Ec2Error(503, "RequestLimitExceeded", "Request limit exceeded.")
        if params.get("Version") != VERSION:
            raise Ec2Error(400, "NoSuchVersion", f"The version must be {VERSION}")
        if action == "AssociateAddress":
            return self._associate_address(params)
        with self._lock:
            if action == "DescribeAddresses":
                return self._describe_addresses(params)
            if action == "DescribeNetworkInterfaces":
                return self._describe_interfaces(params)
        raise Ec2Error(400, "InvalidAction", f"The action {action} is not valid")

    def _visible(self) -> dict[str, tuple[str, str] | None]:
        then = time.monotonic() - self.read_lag_secs
        return next((old for until, old in self._replaced if until > then), self._addresses)

    def _describe_addresses(self, params: dict[str, str]) -> str:
        wanted = [value for name, value in params.items() if name.startswith("PublicIp.")]
        items = ""
        for public in wanted or self._addresses:
            if public not in self._addresses:
                raise Ec2Error(400, "InvalidAddress.NotFound", f"Address '{public}' not found.")
            item = tag("publicIp", public) + tag("allocationId", allocation_id(public))
            if target := self._visible().get(public):
                item += tag("networkInterfaceId", target[0]) + tag("privateIpAddress", target[1])
            items += f"<item>{item}<domain>vpc</domain></item>"
        return f"<addressesSet>{items}</addressesSet>"

    def _describe_interfaces(self, params: dict[str, str]) -> str:
        if params.get("Filter.1.Name") != "mac-address" or "Filter.2.Name" in params:
            raise Ec2Error(400, "InvalidParameterValue", "Only the filter mac-address is supported")
        publics = {target: public for public, target in self._visible().items()}
        items = ""
        for id, (mac, privates) in self._interfaces.items():
            if mac != params.get("Filter.1.Value.1"):
                continue
            entries = ""
            for private in privates:
                entry = tag("privateIpAddress", private) + tag("primary", "false")
                if public := publics.get((id, private)):
                    entry += f"<association>{tag('publicIp', public)}</association>"
                entries += f"<item>{entry}</item>"
            item = tag("networkInterfaceId", id) + tag("macAddress", mac)
            items += f"<item>{item}<privateIpAddressesSet>{entries}</privateIpAddressesSet></item>"
        return f"<networkInterfaceSet>{items}</networkInterfaceSet>"

    def _associate_address(self, params: dict[str, str]) -> str:
        for name in ("AllocationId", "NetworkInterfaceId", "PrivateIpAddress"):
            if name not in params:
                raise Ec2Error(400, "MissingParameter", f"The request must contain {name}")
        if params.get("AllowReassociation") != "true":
            raise Ec2Error(400, "MissingParameter", "The request must set AllowReassociation")
        id, private = params["NetworkInterfaceId"], params["PrivateIpAddress"]
        with self._lock:
            public = {allocation_id(each): each for each in self._addresses}.get(
                params["AllocationId"]
            )
            if public is None:
                raise Ec2Error(400, "InvalidAllocationID.NotFound", "No such allocation")
            if id not in self._interfaces:
                raise Ec2Error(400, "InvalidNetworkInterfaceID.NotFound", "No such interface")
            if private not in self._interfaces[id][1]:
                raise Ec2Error(400, "InvalidParameterValue", f"{private} is not mapped to {id}")
            delay_secs, self._delay_secs = self._delay_secs, 0.0
        if self._stopped.wait(delay_secs):
            raise Ec2Error(503, "Unavailable", "The server is stopping")
        self.associate(public, id, private)
        return tag("return", "true") + tag("associationId", f"eipassoc-{len(self.requests):017x}")


def allocation_id(public: str) -> str:
    return "eipalloc-" + hashlib.sha256(public.encode()).hexdigest()[:17]


class Handler(BaseHTTPRequestHandler):
    timeout = 5

    def do_POST(self) -> None:
        stand_in = self.server.stand_in
        body = self.rfile.read(min(int(self.headers.get("Content-Length", 0)), BODY_BYTES_MAX))
        params = dict(parse_qsl(body.decode(errors="replace")))
        action = params.get("Action", "")
        request = Request(action, params, self.client_address[0], time.monotonic())
        stand_in.requests.append(request)
        if stand_in.down:
            request.result = "down"
            return
        try:
            authenticate(self.path, self.headers, body)
            content = stand_in.execute(action, params)
            namespace = f"http://ec2.amazonaws.com/doc/{VERSION}/"
            xml = f'<{action}Response xmlns="{namespace}">{content}</{action}Response>'
            status, request.result = 200, "ok"
        except Ec2Error as error:
            content = tag("Code", error.code) + tag("Message", str(error))
            xml = f"<Response><Errors><Error>{content}</Error></Errors></Response>"
            status, request.result = error.status, error.code
        data = f'<?xml version="1.0" encoding="UTF-8"?>\n{xml}'.encode()
        try:
            self.send_response(status)
            self.send_header("Content-Type", "text/xml;charset=UTF-8")
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)
        except OSError:
            pass  # The client of a late call has given up.

    def log_message(self, *_) -> None:
        pass
