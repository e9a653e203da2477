"""`oidc-provider-mock` on loopback, with PKCE enforced and with faults that a test can turn on."""

import base64
import contextlib
import hashlib
import json
import os
import pathlib
import re
import threading
import urllib.parse
from collections.abc import Iterator
from typing import Any
from unittest import mock

import flask
import oidc_provider_mock
from joserfc import jwk, jwt
from werkzeug.serving import make_server

from . import Node, execute
from .http import Reply, fetch

CLIENT_ID = "bessemer"
CLIENT_SECRET = "the-client-secret"
ROLES = ["cn=dev,dc=shop=p:member", "cn=dev,dc=shop=q:reader", "leads=p:owner", "lost=gone:owner"]
USERS = {
    "ann": {"name": "Ann <b>Lee</b>", "email": "ann@shop.example", "groups": ["cn=dev,dc=shop"]},
    "lea": {"name": "Lea", "groups": ["leads", "cn=dev,dc=shop"]},
    "olga": {"name": "Olga", "groups": ["ops"]},
    "uma": {"name": "Uma", "groups": ["sales", "OPS"]},
    "lou": {"name": "Lou", "groups": ["lost"]},
    "nia": {"name": "Nia"},
}


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def query_of(url: str) -> dict[str, str]:
    return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(url).query))


def send(node: Node, method: str, path: str, cookie: str = "", body: Any = None) -> Reply:
    """A request as the console's script sends it."""
    headers = {"X-Bessemer-Console": "1", "Content-Type": "application/json", "Cookie": cookie}
    data = b"" if body is None else json.dumps(body).encode()
    return fetch(node.url, method, f"/ui/{path}", data, headers)


def cookie_of(reply: Reply) -> str:
    assert reply.status == 200, reply.body
    (cookie,) = [one for one in reply.headers.get_all("Set-Cookie") if "Max-Age=0" not in one]
    assert cookie.endswith("; HttpOnly; SameSite=Strict"), cookie
    return cookie.split(";")[0]


def certificate(directory: pathlib.Path) -> tuple[pathlib.Path, pathlib.Path]:
    """A certificate for 127.0.0.1 and its key, signed by a new `ca.pem` in `directory`."""
    new = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 1"
    leaf = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    for name, more in (("ca", ""), ("leaf", f"-CA ca.pem -CAkey ca.key {leaf}")):
        command = f"{new} -subj /CN={name} -out {name}.pem -keyout {name}.key {more}"
        execute(*command.split(), cwd=directory, status=0)
    return directory / "leaf.pem", directory / "leaf.key"


class Provider:
    """Without `faults`, the ID tokens and keys are the mock's own."""

    url: str
    secret = CLIENT_SECRET
    #: Replace claims of the ID token. `None` removes one.
    claims: dict[str, Any] | None = None
    #: Signs the ID token: an algorithm and its key.
    signer: tuple[str, Any] | None = None
    #: By path: fields to replace in the JSON response, or a whole Flask response as a tuple.
    responses: dict[str, Any] | None = None

    def __init__(self) -> None:
        users = [oidc_provider_mock.User(sub=sub, claims=claims) for sub, claims in USERS.items()]
        self.app = oidc_provider_mock.app(require_nonce=True, user_claims=users)
        # Removes the interactive debugger that the mock adds.
        self.app.wsgi_app = self.app.wsgi_app.app
        self.app.before_request(self._check)
        self.app.after_request(self._change)
        self._challenges: dict[str, str] = {}

    @contextlib.contextmanager
    def serving(self, tls: Any = None) -> Iterator["Provider"]:
        server = make_server("127.0.0.1", 0, self.app, threaded=True, ssl_context=tls)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
        thread.start()
        try:
            with mock.patch.dict(os.environ, AUTHLIB_INSECURE_TRANSPORT="1"):
                yield self
        finally:
            server.shutdown()
            thread.join()

    def faults(self, **attributes: Any) -> contextlib.AbstractContextManager[Any]:
        return mock.patch.multiple(self, **attributes)

    def settings(self, directory: pathlib.Path, node_url: str) -> dict[str, Any]:
        secret = directory / "oidc-secret"
        secret.touch(0o600)
        secret.write_text(CLIENT_SECRET + "\n")
        return {
            "oidc_issuer": self.url,
            "oidc_client_id": CLIENT_ID,
            "oidc_client_secret_file": str(secret),
            "oidc_redirect_url": f"{node_url}/ui/callback",
            "oidc_roles": ROLES,
            "oidc_operator_groups": ["ops"],
        }

    def authorize(self, url: str, subject: str) -> dict[str, str]:
        """Submits the login form, and returns the query of the redirect."""
        return query_of(self.app.test_client().post(url, data={"sub": subject}).location)

    def _check(self) -> Any:
        """The mock itself ignores PKCE, and accepts any secret."""
        request = flask.request
        if isinstance(whole := (self.responses or {}).get(request.path), tuple):
            return whole
        if request.path != "/oauth2/token":
            return None
        if not request.authorization or request.authorization.password != self.secret:
            return {"error": "invalid_client"}, 401
        challenge = encoded(hashlib.sha256(request.form["code_verifier"].encode()).digest())
        if self._challenges.get(request.form["code"]) != challenge:
            return {"error": "invalid_grant"}, 400
        return None

    def _change(self, response: flask.Response) -> flask.Response:
        if code := query_of(response.location or "").get("code"):
            self._challenges[code] = flask.request.args["code_challenge"]
        if response.mimetype == "text/html":
            # The login page links a style sheet on a CDN.
            response.data = re.sub(rb"<link[^>]*>", b"", response.data)
        if response.is_json and response.status_code == 200:
            body = response.json
            if "id_token" in body and (self.claims or self.signer):
                body["id_token"] = self._reissue(body["id_token"])
            if isinstance(fields := (self.responses or {}).get(flask.request.path), dict):
                body.update(fields)
            response.data = json.dumps(body)
        return response

    def _reissue(self, token: str) -> str:
        issued = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        changed = issued | (self.claims or {})
        claims = {name: value for name, value in changed.items() if value is not None}
        own = flask.g.oidc_provider_mock_storage.jwk
        algorithm, key = self.signer or ("RS256", jwk.RSAKey.import_key(own.get_private_key()))
        if key is None:
            parts = ({"alg": algorithm}, claims)
            return "".join(encoded(json.dumps(part).encode()) + "." for part in parts)
        return jwt.encode({"alg": algorithm}, claims, key)
