"""SQS clients for tests: boto3, and raw requests that botocore signs.

Every client gets a local endpoint and a test key. Importing this module also keeps the SDK from
reading the user's AWS files and variables, and from asking the instance metadata service.
"""

import dataclasses
import http.client
import json
import os
import urllib.parse
from collections.abc import Mapping
from typing import Any

import boto3
import botocore.auth
import botocore.awsrequest
import botocore.config
import botocore.credentials
from testkit import ClusterTest, Node, ProjectTest

REGION = "us-east-1"
JSON_TYPE = "application/x-amz-json-1.0"
FORM_TYPE = "application/x-www-form-urlencoded"
ISOLATED = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "BOTO_CONFIG": os.devnull,
    "NO_PROXY": "127.0.0.1,localhost",
    "no_proxy": "127.0.0.1,localhost",
}

for _name in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[_name]
os.environ.update(ISOLATED)

# One for all clients, so that the service model is loaded once.
_SESSION = boto3.session.Session()


@dataclasses.dataclass(frozen=True)
class Key:
    id: str
    secret: str
    account: str = ""


@dataclasses.dataclass(frozen=True)
class Reply:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def code(self) -> str:
        """The error code of either protocol; empty for a success."""
        if header := self.headers["x-amzn-query-error"]:
            return header.split(";")[0]
        return self.body.decode().partition("<Code>")[2].partition("</Code>")[0]


def start_nodes(test: ClusterTest, count: int, **config: Any) -> list[Node]:
    """`start_cluster` with the encryption key that access keys need, in `encryption.key`."""
    nodes = test.create_nodes(count, **config)
    key_file = test.directory / "encryption.key"
    key_file.touch(0o600)
    key_file.write_text("5a" * 32 + "\n")
    for node in nodes:
        node.config["encryption_key_file"] = str(key_file)
        node.start()
    test.wait_ready()
    return nodes


def create_key(node: Node, project: str, **settings: Any) -> Key:
    """A new access key; an owner's unless `role` or `allow` is given."""
    body = settings if "allow" in settings else {"role": "owner", **settings}
    response = node.call("POST", f"/v1/projects/{project}/access-keys", body)
    assert response.status == 201, response
    return Key(response.body["id"], response.body["secret"], response.body["account"])


def client(
    url: str,
    key: Key,
    region: str = REGION,
    verify: str | None = None,
    service: str = "sqs",
    **config: Any,
) -> Any:
    """A boto3 client that does not retry. `config` is for `botocore.config.Config`."""
    config = {"retries": {"total_max_attempts": 1}, "proxies": {}, **config}
    return _SESSION.client(
        service,
        endpoint_url=url,
        region_name=region,
        aws_access_key_id=key.id,
        aws_secret_access_key=key.secret,
        verify=verify,
        config=botocore.config.Config(**config),
    )


def environment(url: str, key: Key) -> dict[str, str]:
    """The variables for an AWS client in another process. The AWS CLI also needs `--endpoint-url`.

    `url` is also the proxy for other hosts, so a client that ignores the endpoint stays local.
    """
    return {
        **ISOLATED,
        **dict.fromkeys(["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"], url),
        "AWS_ENDPOINT_URL": url,
        "AWS_DEFAULT_REGION": REGION,
        "AWS_ACCESS_KEY_ID": key.id,
        "AWS_SECRET_ACCESS_KEY": key.secret,
    }


def credentials(key: Key) -> botocore.credentials.Credentials:
    return botocore.credentials.Credentials(key.id, key.secret)


def sign(
    key: Key,
    method: str,
    url: str,
    body: bytes = b"",
    headers: Mapping[str, str] | None = None,
    region: str = REGION,
    service: str = "sqs",
) -> dict[str, str]:
    """`headers` with those of a signature."""
    request = botocore.awsrequest.AWSRequest(method, url, dict(headers or {}), body)
    botocore.auth.SigV4Auth(credentials(key), service, region).add_auth(request)
    return dict(request.headers)


def send(
    method: str, url: str, body: bytes = b"", headers: Mapping[str, str] | None = None
) -> Reply:
    """One request as it is, on a connection of its own."""
    parts = urllib.parse.urlsplit(url)
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    connection = http.client.HTTPConnection(parts.netloc, timeout=60)
    try:
        connection.request(method, target, body or None, dict(headers or {}))
        response = connection.getresponse()
        return Reply(response.status, response.headers, response.read())
    finally:
        connection.close()


def signed(
    key: Key, method: str, url: str, body: bytes = b"", headers: Mapping[str, str] | None = None
) -> Reply:
    return send(method, url, body, sign(key, method, url, body, headers))


def json_headers(action: str) -> dict[str, str]:
    return {"Content-Type": JSON_TYPE, "X-Amz-Target": f"AmazonSQS.{action}"}


def call_json(url: str, key: Key, action: str, body: Mapping[str, Any] | bytes = b"{}") -> Reply:
    """A signed request of the JSON protocol. Bytes are sent as they are."""
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    return signed(key, "POST", url, data, json_headers(action))


def call_query(
    url: str, key: Key, fields: Mapping[str, Any] | bytes, method: str = "POST"
) -> Reply:
    """A signed request of the Query protocol; `fields` has `Action`. Bytes are sent as they are."""
    if not isinstance(fields, bytes):
        fields = urllib.parse.urlencode(fields, quote_via=urllib.parse.quote).encode()
    if method == "GET":
        return signed(key, method, f"{url}?{fields.decode()}")
    return signed(key, method, url, fields, {"Content-Type": FORM_TYPE})


class SqsTest(ProjectTest):
    """One node for the class. Each test has a project, its owner's `key`, and a client `sqs`."""

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return start_nodes(owner, 1, **cls.config)

    def setUp(self) -> None:
        super().setUp()
        self.key = self.create_key()
        self.sqs = self.client(self.key)

    def create_key(self, **settings: Any) -> Key:
        return create_key(self.node, self.project, **settings)

    def client(self, key: Key, **options: Any) -> Any:
        created = client(self.node.url, key, **options)
        self.addCleanup(created.close)
        return created
