"""Backups in a restrictive S3 store with a private CA, and mistakes in its settings."""

import contextlib
import os
import ssl
import threading

import pytest

from backup_support import ACCESS_KEY, CONFIG, FAILURE, SECRET_KEY, USAGE, BackupTest
from strict_s3 import Store
from testkit import bessemer, wait_until


class StrictStore(BackupTest):
    def setUp(self) -> None:
        (self.node,) = self.create_nodes(1, **CONFIG)
        out = self.directory / "tls"
        bessemer("cluster", "init", "127.0.0.1", "--out", out)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(out / "node-1/node.pem", out / "node-1/node.key")
        self.store = self.serve(tls)
        self.aws = BackupTest.aws | {
            "AWS_ENDPOINT_URL": self.store.url,
            "AWS_CA_BUNDLE": str(out / "ca.pem"),
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET_KEY + "\n",
            "NO_PROXY": "*",
            "no_proxy": "*",
        }
        inherited = {name: "" for name in os.environ if name.startswith("AWS_")}
        self.node.environment |= inherited | self.aws

    def serve(self, tls: ssl.SSLContext | None) -> Store:
        store = self.enterContext(Store(tls))
        threading.Thread(target=store.serve_forever, args=(0.05,), daemon=True).start()
        self.addCleanup(store.shutdown)
        return store

    def start(self, **config: object) -> None:
        self.restart(self.node, **config)
        self.wait_ready()

    def wait_error(self, text: str) -> str:
        def reported() -> str | None:
            message = (self.status().get("last_error") or {}).get("message", "")
            return message if text in message else None

        return wait_until(f"an error with {text!r}", 60, reported)

    def test_a_backup_arrives_and_overwrites_nothing(self) -> None:
        self.start()
        created = self.backup("create", "s3://b/daily/one.backup")
        self.assertEqual(self.backup("verify", "s3://b/daily/"), created)
        self.fails(self.spawn("create", created["location"]), FAILURE, "already exists")
        self.store.denied["HEAD", "daily/"] = "AccessDenied"
        self.fails(self.spawn("create", created["location"]), FAILURE, "cannot tell whether")
        self.backup("create", "s3://b/daily/")
        self.store.denied.clear()
        self.assertEqual(self.backup("verify", created["location"]), created)
        self.assertEqual((len(self.store.objects), self.store.uploads), (2, {}))

    def test_an_error_names_its_cause(self) -> None:
        for variables, status, text in [
            ({"AWS_CA_BUNDLE": ""}, FAILURE, "not signed by a trusted CA. Set AWS_CA_BUNDLE"),
            ({"AWS_CA_BUNDLE": str(self.directory / "none")}, FAILURE, "cannot read AWS_CA_BUNDLE"),
            ({"AWS_SECRET_ACCESS_KEY": SECRET_KEY + " "}, FAILURE, "contains a space"),
            ({"AWS_ENDPOINT_URL": f"{self.store.url}/?region=a"}, USAGE, "without a query"),
        ]:
            self.fails(self.spawn("list", "s3://b/daily/", **variables), status, text)

    def test_a_machine_needs_no_ca_certificates_of_its_own(self) -> None:
        (self.directory / "no-certificates").mkdir()
        bare = {"SSL_CERT_FILE": os.devnull, "SSL_CERT_DIR": f"{self.directory}/no-certificates"}
        self.backup("list", "s3://b/daily/", **bare)
        bare["AWS_CA_BUNDLE"] = ""
        self.fails(self.spawn("list", "s3://b/daily/", **bare), FAILURE, "Set AWS_CA_BUNDLE")
        plain = self.serve(None)
        self.backup("list", "s3://b/daily/", AWS_ENDPOINT_URL=plain.url, **bare)

    def test_the_ca_certificates_of_the_system_are_trusted(self) -> None:
        system = self.aws["AWS_CA_BUNDLE"]
        self.backup("list", "s3://b/daily/", AWS_CA_BUNDLE="", SSL_CERT_FILE=system)

    def test_a_mistyped_location_gets_no_backup(self) -> None:
        self.enterContext(contextlib.chdir(self.directory))
        with_query = "s3://b/daily/?region=eu-west-1"
        self.start(backup_target=with_query)
        for command in ["create", "verify", "list"]:
            self.fails(self.spawn(command, "s3:/b/daily/"), USAGE, "s3://BUCKET")
            self.fails(self.spawn(command, with_query), USAGE, "AWS_REGION")
        self.wait_error("has a query")
        self.assertEqual(self.store.objects, {})

    @pytest.mark.slow
    def test_backups_that_already_have_a_query_in_their_key_continue(self) -> None:
        self.start(backup_target="s3://b/auto/")
        first = self.wait_newer(self.node)
        self.store.objects |= {f"?a=b/{key}": value for key, value in self.store.objects.items()}
        self.start(backup_target="s3://b/?a=b/auto/", backup_interval_s=1, backup_keep=0)
        self.backup("verify", self.wait_newer(self.node, first["created_at_ms"])["location"])
        self.assertIn("has a query", self.node.log())

    @pytest.mark.slow
    def test_archived_and_locked_backups_are_reported_and_stop_nothing(self) -> None:
        objects, denied = self.store.objects, self.store.denied
        denied["GET", "auto/"] = "InvalidObjectState"
        self.start(backup_target="s3://b/auto/", backup_keep=1)
        self.wait_error("it is archived")
        (archived,) = objects
        denied.clear()
        denied["HEAD", archived] = "AccessDenied"
        self.start()
        self.assertNotIn("AWS_ACCESS_KEY_ID", self.wait_error(archived))
        self.assertEqual(self.status()["last_success"]["location"], f"s3://b/{archived}")

        denied["DELETE", "auto/"] = "AccessDenied"
        self.start(backup_interval_s=1)
        wait_until("three more backups", 60, lambda: len(objects) >= 4)
        _, older, locked, *_ = list(objects)
        denied["DELETE", locked] = "AccessDenied"
        del denied["DELETE", "auto/"]
        wait_until("retention passes the locked one", 60, lambda: older not in objects)
        self.assertIn(archived, self.wait_error(f"2 of the backups: cannot delete s3://b/{locked}"))
        self.assertGreater(self.node.metric("bessemer_backup_failures_total"), 0)
        denied.clear()
        wait_until("no error", 60, lambda: not self.status().get("last_error"))
        self.assertFalse({archived, locked} & set(objects))
