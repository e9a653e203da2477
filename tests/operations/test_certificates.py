"""Certificates and keys as other tools write them: each works, or gets advice that works."""

import re

import pytest

from test_tls import RELOADED, TlsTest, node_names
from testkit import bessemer, execute, wait_until

NEW = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 400"
NAMES = f"-addext subjectAltName={node_names(1)}"
OWN = f"{NEW} -subj /CN=localhost -keyout c.key -out c.pem {NAMES}"
ISSUE = f"{OWN} -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
CLIENT_ONLY = f"{ISSUE} -addext extendedKeyUsage=clientAuth"
PKCS12 = "openssl pkcs12 -export -in c.pem -inkey c.key -passout pass:"
PEER = {"peer_tls_cert_file": "c.pem", "peer_tls_key_file": "c.key"}


@pytest.mark.nightly("long-operations")
class Certificates(TlsTest):
    def setUp(self) -> None:
        self.create()
        self.shell(ISSUE)

    def shell(self, command: str) -> None:
        execute("sh", "-ec", f"umask 077; {command}", cwd=self.ca.directory)

    def check(self, status: int = 0, **keys: str) -> str:
        """The errors and warnings of `config check`."""
        keys = {"tls_cert_file": "c.pem", "tls_key_file": "c.key", **keys}
        flags = [f"--{key.replace('_', '-')}={value}" for key, value in keys.items()]
        flags += ["--node-id=1", "--data-dir=data", "--runner-slots=0"]
        done = bessemer("config", "check", *flags, status=status, cwd=self.ca.directory)
        return done.stdout + done.stderr

    def test_another_format_is_named_and_its_conversion_works(self) -> None:
        pkcs7 = "openssl crl2pkcs7 -nocrl -certfile c.pem"
        no_public = "openssl ec -no_public <c.key"
        for key, command, name in (
            ("tls_cert_file", PKCS12, "PKCS#12"),
            ("tls_key_file", PKCS12, "PKCS#12"),
            ("push_ca_file", PKCS12, "PKCS#12"),
            ("tls_cert_file", pkcs7, "PKCS#7"),
            ("tls_cert_file", f"{pkcs7} -outform der", "PKCS#7"),
            ("tls_ca_file", "openssl x509 -in ca.pem -outform der", "certificate in DER"),
            ("tls_ca_file", "openssl x509 -in ca.pem -addreject serverAuth", "reject serverAuth"),
            ("tls_ca_file", "openssl x509 -in ca.pem -addtrust codeSigning", "reject serverAuth"),
            ("tls_cert_file", "base64 c.pem", "base64-encoded"),
            ("tls_key_file", r"sed -z 's/\n/\\n/g' c.key", "line breaks"),
            ("tls_key_file", "openssl pkey -in c.key -outform der", "private key in DER"),
            ("tls_key_file", no_public, "public key is missing"),
            ("tls_key_file", f"{no_public} | openssl pkey", "public key is missing"),
            ("tls_key_file", "openssl ec -in c.key -param_enc explicit", "explicit curve"),
            ("tls_key_file", "openssl ec -in c.key -conv_form compressed", "a compressed"),
        ):
            with self.subTest(key=key, command=command):
                self.shell(f"rm -f NEW; {command} > FILE")
                self.assertIn(name, message := self.check(2, **{key: "FILE"}))
                [advice] = re.findall("`(.*?)`", message)
                self.shell(advice.replace("pkcs12", "pkcs12 -passin pass:"))
                self.assertNotIn("NEW", self.check(**{key: "NEW"}))

    @pytest.mark.quick
    def test_an_unusable_key_is_named(self) -> None:
        for command, name in (
            ("openssl ecparam -genkey -name secp521r1", "P-521"),
            ("openssl genpkey -algorithm ED448", "Ed448"),
            ("openssl genrsa 1024", "1024 bits"),
            ("openssl pkey -in c.key -pubout", "only a public key"),
            ("openssl req -new -subj /CN=a -key c.key", "signing request"),
            (PKCS12, "PKCS#12"),
        ):
            with self.subTest(command):
                self.shell(f"{command} > FILE")
                self.assertIn(name, self.check(2, tls_key_file="FILE"))
                init = ("cluster", "init", "a", "--ca-cert=ca.pem", "--ca-key=FILE")
                self.assertIn(name, bessemer(*init, status=2, cwd=self.ca.directory).stderr)

    def test_a_certificate_that_clients_refuse_is_reported(self) -> None:
        for command, status, problem in (
            (CLIENT_ONLY, 2, "serverAuth"),
            (f"{ISSUE} -addext 1.2.3.4=critical,ASN1:NULL", 2, "critical extension"),
            (f"{ISSUE} -addext extendedKeyUsage=anyExtendedKeyUsage", 0, "serverAuth"),
            (OWN, 0, "CA:TRUE"),
            (f"{ISSUE} -sha512", 0, "ECDSA with SHA-512"),
            (ISSUE.replace(NAMES, ""), 0, "subjectAltName"),
        ):
            with self.subTest(command):
                self.shell(command)
                self.assertIn(problem, self.check(status))
        self.shell(f"{NEW.replace('256', '521')} -subj /CN=ca -keyout ca.key -out ca.pem; {ISSUE}")
        self.assertIn("P-521", message := self.check(tls_ca_file="ca.pem"))
        self.assertNotIn("no CA in", message)
        self.assertIn("P-521", self.check(2, **PEER, peer_tls_ca_file="ca.pem"))

    def test_a_ca_of_peers_needs_both_usages(self) -> None:
        trust = "openssl x509 -in ca.pem -addtrust serverAuth"
        self.shell(f"{trust} > one; {trust} -addtrust clientAuth > both")
        self.assertNotIn("tls_", self.check(**PEER, peer_tls_ca_file="both", tls_ca_file="one"))
        self.assertIn("clientAuth", self.check(2, **PEER, peer_tls_ca_file="one"))

    def test_only_a_needed_ca_counts_for_the_expiry(self) -> None:
        self.shell(f"{NEW} -subj /CN=old -keyout old.key -out old.pem")
        self.shell("openssl x509 -in old.pem -key old.key -days -1 >> c.pem")
        self.assertNotIn("expire", self.check())
        # An expired cross-signature is needed unless the CA itself is trusted.
        self.shell("openssl x509 -in ca.pem -CA old.pem -CAkey old.key -days -1 >> c.pem")
        warnings = self.check(**PEER, tls_ca_file="ca.pem", peer_tls_ca_file="ca.pem")
        self.assertNotIn("expire", warnings)
        expired = f"CN={self.ca.directory.name}) has expired"
        self.assertIn(expired, self.check(tls_ca_file="old.pem"))

    @pytest.mark.quick
    def test_a_reload_refuses_a_client_certificate_and_warns_of_a_ca(self) -> None:
        node = self.start_https()
        pair = self.ca.directory / "c.pem", self.ca.directory / "c.key"
        self.shell(f"{CLIENT_ONLY}; openssl x509 -in ca.pem -addtrust serverAuth -out trusted")
        self.install(node, "tls", pair)
        self.hang_up(node)
        self.wait_metric(node, f'{RELOADED}{{listener="client"}}', 0)
        self.wait_log(node, "lacks the extended key usage serverAuth")
        target = ("--url", f"https://{node.http}", "--ca-file", self.ca.directory / "trusted")
        self.assert_cli(self.run_cli("project", "list", *target), 0)
        node.kill()
        node.start()
        wait_until("the node starts with it", 60, node.is_ready)
        self.shell(OWN)
        self.install(node, "tls", pair)
        self.wait_log(node, "CA:TRUE")
