"""A stand-in for one S3 bucket, with the restrictions of several compatible stores at once.

It checks signatures, requires a checksum of each part, and has neither `If-None-Match` nor bulk
deletes.
"""

import base64
import hashlib
import http.server
import re
import ssl
import urllib.parse

import botocore.auth
import botocore.awsrequest
import botocore.credentials
from backup_support import ACCESS_KEY, SECRET_KEY

Response = tuple[int, bytes]


def error(status: int, code: str) -> Response:
    return status, f"<Error><Code>{code}</Code></Error>".encode()


class Store(http.server.ThreadingHTTPServer):
    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, bytes] = {}
        # The error code of a 403, by method and start of the key.
        self.denied: dict[tuple[str, str], str] = {}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Store

    def is_signed(self, body: bytes) -> bool:
        pattern = r"SignedHeaders=(\S+), Signature=(\w+)"
        names, signature = re.findall(pattern, self.headers["Authorization"])[0]
        headers = {name: self.headers[name] for name in names.split(";")}
        request = botocore.awsrequest.AWSRequest(self.command, self.server.url + self.path, headers)
        request.context["timestamp"] = headers["x-amz-date"]
        credentials = botocore.credentials.Credentials(ACCESS_KEY, SECRET_KEY)
        auth = botocore.auth.S3SigV4Auth(credentials, "s3", "us-east-1")
        text = auth.string_to_sign(request, auth.canonical_request(request))
        return (
            signature == auth.signature(text, request)
            and headers["x-amz-content-sha256"] == hashlib.sha256(body).hexdigest()
            and headers.get("content-md5") == self.headers["Content-MD5"]
        )

    def execute(self, key: str, query: dict[str, str], body: bytes) -> Response:
        store = self.server
        if not self.is_signed(body):
            return error(403, "SignatureDoesNotMatch")
        if "delete" in query or "If-None-Match" in self.headers:
            return error(501, "NotImplemented")
        for (method, start), code in store.denied.copy().items():
            if method == self.command and key.startswith(start):
                return error(403, code)
        if "list-type" in query:
            items = "".join(
                f"<Contents><Key>{name}</Key><Size>{len(content)}</Size>"
                "<LastModified>2020-01-01T00:00:00Z</LastModified></Contents>"
                for name, content in store.objects.copy().items()
                if name.startswith(query["prefix"])
            )
            return 200, f"<ListBucketResult>{items}</ListBucketResult>".encode()
        if "uploads" in query:
            store.uploads[key] = b""
            return 200, b"<Result><UploadId>1</UploadId></Result>"
        if self.command == "PUT":
            if base64.b64decode(self.headers.get("Content-MD5", "")) != hashlib.md5(body).digest():
                return error(400, "InvalidRequest")
            store.uploads[key] += body
            return 200, b""
        if self.command == "POST":
            store.objects[key] = store.uploads.pop(key)
            return 200, b"<Result><ETag>1</ETag></Result>"
        if self.command == "DELETE":
            (store.uploads if "uploadId" in query else store.objects).pop(key, None)
            return 204, b""
        return (200, store.objects[key]) if key in store.objects else error(404, "NoSuchKey")

    def respond(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        key = urllib.parse.unquote(url.path[1:].partition("/")[2])
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        (status, content), headers = self.execute(key, query, body), {"ETag": "1"}
        if status == 200 and "Range" in self.headers:
            first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
            headers["Content-Range"] = f"bytes {first}-{last}/{len(content)}"
            status, content = 206, content[first : last + 1]
        self.send_response(status)
        for name, value in [*headers.items(), ("Content-Length", str(len(content)))]:
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)

    do_HEAD = do_GET = do_PUT = do_POST = do_DELETE = respond

    def log_message(self, *_: object) -> None:
        pass
