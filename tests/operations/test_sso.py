"""Single sign-on against `oidc-provider-mock`, with the requests of the console's script."""

import json
import time
import unittest
from typing import Any

import pytest

from joserfc import jwk
from testkit import ADMIN_TOKEN, ClusterTest, Node, bessemer, wait_until
from testkit.http import Reply, fetch
from testkit.oidc import CLIENT_ID, CLIENT_SECRET, Provider, certificate, cookie_of, query_of, send

DISCOVERY = "/.well-known/openid-configuration"
QUEUES = "api/v1/projects/p/queues"


class SigningIn(unittest.TestCase):
    provider: Provider
    nodes: list[Node]

    def start(self, subject: str = "ann") -> tuple[str, dict[str, str]]:
        """The attempt's cookie, and the callback's query."""
        started = send(self.nodes[0], "POST", "sso")
        return cookie_of(started), self.provider.authorize(started.json()["url"], subject)

    def finish(self, cookie: str, callback: dict[str, str]) -> Reply:
        return send(self.nodes[-1], "PUT", "sso", cookie, callback)

    def attempt(self, subject: str = "ann") -> Reply:
        return self.finish(*self.start(subject))

    def refused(self, reply: Reply, why: str, status: int = 403) -> None:
        self.assertEqual(reply.status, status, reply.body)
        self.assertIn(why, reply.json()["detail"])
        self.assertIsNone(reply.headers.get("Set-Cookie"))

    def statuses(self, cookie: str) -> set[int]:
        return {send(node, "GET", QUEUES, cookie).status for node in self.nodes}


class ThreeNodes(SigningIn):
    @classmethod
    def setUpClass(cls) -> None:
        cls.provider = cls.enterClassContext(Provider().serving())
        cls.cluster = ClusterTest()
        cls.addClassCleanup(cls.cluster.doCleanups)
        cls.nodes = cls.cluster.create_nodes(3)
        settings = cls.provider.settings(cls.cluster.directory, cls.nodes[0].url)
        for node in cls.nodes:
            node.config.update(settings, request_wait_ms_max=4000)
            node.start()
        cls.cluster.wait_ready()
        for project in "pqr":
            cls.cluster.create_project(project)

    def newest_record(self) -> dict[str, Any]:
        return self.cluster.ok(self.nodes[0].call("GET", "/v1/audit"))["records"][0]

    def test_groups_give_a_role_in_each_project(self) -> None:
        requests = [("GET", "queues", None), ("PUT", "queues/a", {}), ("GET", "tokens", None)]
        for subject, rights in {"ann": (2, 1, 0), "lea": (3, 1, 0), "olga": (3, 3, 3)}.items():
            cookie = cookie_of(self.attempt(subject))
            for project, count in zip("pqr", rights, strict=True):
                for index, (method, path, body) in enumerate(requests):
                    url = f"api/v1/projects/{project}/{path}"
                    status = send(self.nodes[1], method, url, cookie, body).status
                    self.assertIn(status, (200, 201) if index < count else (403,), (subject, url))
            status = send(self.nodes[1], "GET", "api/v1/cluster", cookie).status
            self.assertEqual(status, 200 if subject == "olga" else 403)

    def test_the_pools_of_other_projects_are_hidden(self) -> None:
        for project in "qr":
            body = {"project_only": project}
            self.cluster.ok(self.nodes[0].call("PUT", f"/v1/pools/of-{project}", body))
        listed = send(self.nodes[0], "GET", "api/v1/pools", cookie_of(self.attempt())).body
        self.assertEqual((b"of-q" in listed, b"of-r" in listed), (True, False))

    def test_the_audit_log_names_the_person(self) -> None:
        def check(action: str) -> None:
            found = [self.newest_record()[key] for key in ("action", "actor", "actor_name")]
            self.assertEqual(found, [action, "user:ann", "Ann <b>Lee</b> <ann@shop.example>"])

        cookie = cookie_of(self.attempt())
        check("sign_in")
        self.assertEqual(self.newest_record()["detail"], "roles=p:member,q:reader")
        send(self.nodes[0], "PUT", f"{QUEUES}/audited", cookie, {})
        check("put_queue")
        send(self.nodes[0], "DELETE", "session", cookie)
        check("sign_out")
        with self.provider.faults(claims={"name": "A\x1b\nB", "email_verified": False}):
            self.assertEqual(self.attempt().json()["name"], "A  B")

    def test_signing_out_ends_a_copied_cookie_on_every_node(self) -> None:
        cookie, other = cookie_of(self.attempt()), cookie_of(self.attempt())
        self.assertEqual(self.statuses(cookie), {200})
        self.assertEqual(send(self.nodes[1], "DELETE", "session", cookie).json(), {})
        self.assertEqual((self.statuses(cookie), self.statuses(other)), ({401}, {200}))
        cookie_of(send(self.nodes[0], "POST", "session", other, {"token": ADMIN_TOKEN}))
        self.assertEqual(self.statuses(other), {401}, "a replaced sign-in ends too")

    def test_an_operator_signs_a_person_out(self) -> None:
        cookies = [cookie_of(self.attempt(subject)) for subject in ("lea", "lea", "ann")]
        count = self.cluster.cli("token", "sign-ins", status=0).stdout.count("Lea")
        ended = self.cluster.cli("token", "sign-out", "lea", "--json", status=0).stdout
        self.assertEqual(json.loads(ended), {"ended": count})
        self.assertEqual([self.statuses(cookie) for cookie in cookies], [{401}, {401}, {200}])

    def test_a_wrong_id_token_is_refused(self) -> None:
        now = int(time.time())
        for claims, why in [
            ({"iss": self.provider.url + "/other"}, "wrong issuer"),
            ({"aud": "other"}, "wrong audience"),
            ({"aud": [CLIENT_ID, "other"]}, "wrong audience"),
            ({"azp": "other"}, "wrong audience"),
            ({"nonce": "other"}, "wrong nonce"),
            ({"nonce": None}, "wrong nonce"),
            ({"exp": now - 1}, "has expired"),
            ({"nbf": now + 3600}, "not valid yet"),
            ({"iat": now + 3600}, "not valid yet"),
            ({"sub": "x" * 256}, "subject"),
        ]:
            with self.subTest(why), self.provider.faults(claims=claims):
                self.refused(self.attempt(), why)
        for signer in [
            ("none", None),
            ("HS256", jwk.OctKey.import_key(CLIENT_SECRET)),
            ("RS256", jwk.RSAKey.generate_key(2048)),
        ]:
            with self.subTest(signer[0]), self.provider.faults(signer=signer):
                self.refused(self.attempt(), "no valid signature")

    def test_a_callback_works_once_and_only_in_its_browser(self) -> None:
        (cookie, callback), (other, its_callback) = self.start(), self.start()
        self.refused(self.finish(cookie, callback | {"state": ""}), "wrong state")
        self.refused(self.finish("", callback), "wrong state")
        self.refused(self.finish(other, callback), "wrong state")
        self.refused(self.finish(other, its_callback | {"code": callback["code"]}), "invalid_grant")
        self.refused(self.finish(cookie, callback | {"iss": "other"}), "wrong issuer")
        self.refused(self.finish(cookie, callback | {"code": "x" * 9000}), "at most", 400)
        data = json.dumps(callback).encode()
        foreign = fetch(self.nodes[0].url, "PUT", "/ui/sso", data, {"Cookie": cookie})
        self.refused(foreign, "did not come from the console")
        cookie_of(self.finish(cookie, callback | {"iss": self.provider.url}))
        self.refused(self.finish(cookie, callback), "invalid_grant")
        for secret in (callback["code"], CLIENT_SECRET, "bsm_user_"):
            self.assertNotIn(secret, self.nodes[-1].log())
        query = query_of(send(self.nodes[0], "POST", "sso").json()["url"])
        self.assertEqual((query["response_type"], query["code_challenge_method"]), ("code", "S256"))

    def test_a_person_without_a_role_is_refused(self) -> None:
        self.refused(self.attempt("nia"), "reported no groups")
        self.refused(self.attempt("lou"), "do not exist")
        self.refused(self.attempt("uma"), "Uma has no access: none of your groups")
        found = [self.newest_record()[key] for key in ("actor", "result", "detail")]
        self.assertEqual(found, ["user:uma", "Forbidden", "groups=sales,OPS"])

    def test_groups_may_come_from_the_userinfo_of_the_same_subject(self) -> None:
        with self.provider.faults(claims={"groups": None}):
            self.assertTrue(self.attempt("olga").json()["operator"])
            with self.provider.faults(responses={"/userinfo": {"sub": "other"}}):
                self.refused(self.attempt("olga"), "unavailable", 502)

    def test_keys_and_the_secret_rotate_without_a_restart(self) -> None:
        cookie_of(self.attempt())
        key = jwk.ECKey.generate_key("P-256")
        published = {"/jwks": {"keys": [key.as_dict(private=False)]}}
        with self.provider.faults(signer=("ES256", key), responses=published):
            cookie_of(self.attempt())
        file = self.cluster.directory / "oidc-secret"
        self.addCleanup(file.write_text, CLIENT_SECRET)
        with self.provider.faults(secret="new"):
            self.refused(self.attempt(), "Check oidc_client_id and oidc_client_secret_file")
            file.write_text("new")
            cookie_of(self.attempt())

    def test_an_unusable_token_response_is_refused(self) -> None:
        redirect = ("", 307, {"Location": self.provider.url + "/jwks"})
        for response in [("<html>", 500), redirect, {"id_token": "a.b"}, {"pad": "x" * (1 << 20)}]:
            with self.provider.faults(responses={"/oauth2/token": response}):
                self.refused(self.attempt(), "unavailable", 502)

    @pytest.mark.nightly("long-python")
    def test_without_a_quorum_a_sign_in_gets_only_stale_reads(self) -> None:
        cookie, (node, *others) = cookie_of(self.attempt("olga")), self.nodes
        self.assertEqual(self.statuses(cookie), {200})
        self.addCleanup(self.cluster.wait_ready)
        for other in others:
            other.kill()
            self.addCleanup(other.start)
        self.assertEqual(send(node, "GET", "api/v1/cluster", cookie).status, 200)
        self.assertEqual(send(node, "PUT", f"{QUEUES}/a", cookie, {}).status, 503)
        out = send(node, "DELETE", "session", cookie)
        self.assertEqual(out.json(), {"unconfirmed": True})
        self.assertIn("Max-Age=0", out.headers["Set-Cookie"])


@pytest.mark.nightly("long-operations")
class OneNode(SigningIn, ClusterTest):
    def setUp(self) -> None:
        (self.node,) = self.create_nodes(1)
        self.provider = Provider()

    def configure(self) -> None:
        self.node.config.update(self.provider.settings(self.directory, self.node.url))

    def run_node(self, **settings: Any) -> None:
        self.node.kill()
        self.node.config.update(settings)
        self.node.start()
        self.wait_ready()

    def test_a_restart_applies_the_settings_and_needs_no_provider(self) -> None:
        with self.provider.serving():
            self.configure()
            self.run_node()
            token = self.create_project()
            ann, olga = cookie_of(self.attempt()), cookie_of(self.attempt("olga"))
        self.run_node(oidc_operator_groups=[])
        self.refused(send(self.node, "POST", "sso"), "sign in with a token", 502)
        self.assertIn("discovery failed", self.node.log())
        self.assertEqual(self.node.metric('bessemer_sso_failures_total{reason="unavailable"}'), 1)
        self.ok(self.node.call("GET", "/v1/projects/p/queues", token=token))
        of_token = cookie_of(send(self.node, "POST", "session", body={"token": token}))
        self.assertEqual([self.statuses(it) for it in (ann, olga, of_token)], [{200}, {401}, {200}])
        self.run_node(oidc_issuer="")
        self.assertEqual(self.statuses(ann), {401})
        self.refused(send(self.node, "POST", "sso"), "not configured", 400)

    def test_tls_discovery_and_expiry(self) -> None:
        self.enterContext(self.provider.serving(tls=certificate(self.directory)))
        self.configure()
        self.run_node()
        self.create_project()
        self.refused(send(self.node, "POST", "sso"), "unavailable", 502)
        self.assertRegex(self.node.log(), "discovery failed.*certificate")

        self.run_node(oidc_ca_file=str(self.directory / "ca.pem"), oidc_session_ms=3000)
        with self.provider.faults(responses={DISCOVERY: {"issuer": self.provider.url + "/"}}):
            self.refused(send(self.node, "POST", "sso"), "wrong issuer")
        wait_until("a new discovery", 30, lambda: send(self.node, "POST", "sso").status == 200)
        cookie = cookie_of(self.attempt())
        wait_until("the expiry", 30, lambda: self.statuses(cookie) == {401})
        self.assertEqual(self.ok(self.node.call("GET", "/v1/cluster/sign-ins")), {"sign_ins": []})

        self.run_node()
        clear = {"token_endpoint": self.provider.url.replace("https", "http")}
        with self.provider.faults(responses={DISCOVERY: clear}):
            self.refused(self.attempt(), "unavailable", 502)
        self.assertIn("not an https:// URL", self.node.log())

    def test_verified_emails_and_subjects_give_roles(self) -> None:
        self.enterContext(self.provider.serving())
        self.configure()
        self.run_node(
            oidc_roles=[],
            oidc_operator_groups=[],
            oidc_email_roles=["nia@shop.example=p:reader"],
            oidc_operator_emails=["root@shop.example"],
            oidc_subject_roles=["uma=p:member"],
            oidc_operator_subjects=["lou"],
        )
        self.create_project()
        verified = {"email": "Nia@Shop.example", "email_verified": True}
        with self.provider.faults(claims=verified):
            nia, uma = cookie_of(self.attempt("nia")), cookie_of(self.attempt("uma"))
        writes = [send(self.node, "PUT", f"{QUEUES}/a", it, {}).status < 300 for it in (nia, uma)]
        self.assertEqual((self.statuses(nia), writes), ({200}, [False, True]))
        self.assertTrue(self.attempt("lou").json()["operator"])
        root = {"email": "root@shop.example"}
        with self.provider.faults(responses={"/userinfo": verified | root}):
            self.assertTrue(self.attempt("lea").json()["operator"])
        for claims, info, why in [
            (root, {}, "no verified email"),
            (root | {"email_verified": False}, verified | root, "no verified email"),
            (root, verified | {"email": "other@shop.example"}, "address to oidc_email_roles"),
            ({"groups": ["root@shop.example", " root@shop.example", "lou"]}, {}, 'subject "nia"'),
        ]:
            with self.provider.faults(claims=claims, responses={"/userinfo": info}):
                self.refused(self.attempt("nia"), why)
        self.run_node(oidc_email_roles=[])
        self.assertEqual((self.statuses(nia), self.statuses(uma)), ({401}, {200}))
        self.run_node(oidc_issuer=self.provider.url + "/other")
        self.assertEqual(self.statuses(uma), {401})

    @pytest.mark.quick
    def test_an_extra_audience_needs_our_client_in_aud_and_azp(self) -> None:
        self.enterContext(self.provider.serving())
        self.configure()
        self.run_node(oidc_extra_audiences=["project"])
        valid = {"aud": ["project", CLIENT_ID], "azp": CLIENT_ID}
        with self.provider.faults(claims=valid):
            cookie_of(self.attempt("olga"))
        unlisted = {"aud": ["project", CLIENT_ID, "other"]}
        for change in [{"azp": "project"}, {"azp": None}, {"aud": "project"}, unlisted]:
            with self.subTest(str(change)), self.provider.faults(claims=valid | change):
                self.refused(self.attempt("olga"), "wrong audience")

    def test_the_errors_of_entra_are_named(self) -> None:
        self.enterContext(self.provider.serving())
        self.configure()
        self.run_node()
        # The node only compares these issuers with its own.
        v1 = "https://sts.windows.net/tenant/"
        for issuer, why in [(v1, "v1 endpoint"), ("https://id.invalid/{tenantid}", "multi-tenant")]:
            with self.provider.faults(responses={DISCOVERY: {"issuer": issuer}}):
                self.refused(send(self.node, "POST", "sso"), why)
            self.run_node()
        strings = {"expires_in": "3599", "ext_expires_in": "3599"}
        for faults, why in [
            ({"claims": {"iss": v1}}, "v1 endpoint"),
            ({"responses": {"/oauth2/token": strings}}, "v1 endpoint"),
            ({"claims": {"_claim_names": {"groups": "src1"}}}, "group overage"),
            ({"claims": {"hasgroups": True}}, "group overage"),
        ]:
            with self.subTest(str(faults)), self.provider.faults(**faults):
                self.refused(self.attempt("nia"), why)

    @pytest.mark.quick
    def test_a_profile_claim_is_never_a_group(self) -> None:
        self.enterContext(self.provider.serving())
        self.configure()
        self.run_node(oidc_groups_claim="email", oidc_operator_groups=["ann@shop.example"])
        self.refused(self.attempt(), "reported no groups")

    def test_bad_settings_are_named(self) -> None:
        self.enterContext(self.provider.serving())
        self.configure()
        check = ("config", "check", "--config", self.node.write_config())
        bessemer(*check, status=0)
        for key, value in [
            ("oidc_issuer", "http://id.invalid"),
            ("oidc_client_id", ""),
            ("oidc_client_secret_file", str(self.directory / "missing")),
            ("oidc_redirect_url", self.node.url),
            ("oidc_roles", '["dev=p:admin"]'),
            ("oidc_roles", '["dev=:owner"]'),
            ("oidc_operator_groups", '[""]'),
            ("oidc_email_roles", '["*@shop.example=p:owner"]'),
            ("oidc_operator_emails", '["@shop.example"]'),
            ("oidc_subject_roles", '["uma"]'),
            ("oidc_extra_audiences", '[""]'),
            ("oidc_session_ms", "0"),
        ]:
            flag = f"--{key.replace('_', '-')}={value}"
            self.assertIn(key, bessemer(*check, flag, status=2).stderr)
