"""A secret's way from its owner to a worker, and what the log shows of it."""

import json

from testkit import ClusterTest, Node, ProjectTest

PEM = "-----BEGIN OPENSSH TEST-----\nYm9keQ==\n-----END OPENSSH TEST-----\n"


class SecretValues(ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return cls.launch_dev({})

    def printed(self, *expressions: str) -> list[str]:
        """The log of a worker that prints each expression of the secret `value`."""
        head = "import json, os, urllib.parse\nvalue = os.environ['VALUE']\n"
        (self.work / "job.py").write_text(head + "".join(f"print({e})\n" for e in expressions))
        self.bessemer("code", "upload", "job", "job.py", "--secret", "VALUE")
        return self.output_of("job").splitlines()

    def test_a_pem_value_keeps_its_final_line_break(self) -> None:
        for given, stored in (PEM, PEM), ("first\nsecond\n", "first\nsecond"):
            self.assertEqual(self.bessemer("secret", "set", "VALUE", stdin=given).stderr, "")
            self.assertEqual(self.printed("value.encode().hex()"), [stored.encode().hex()])

    def test_stray_white_space_is_stored_with_a_warning(self) -> None:
        for command in ["secret", "set", "VALUE"], ["registry", "login", "r.test", "--username=u"]:
            warning = self.bessemer(*command, stdin="correct horse \n").stderr
            self.assertEqual(warning.count("warning: The value ends with a space"), 1)
            self.assertNotIn("horse", warning)
        self.assertEqual(self.printed("len(value)"), ["14"])
        path = f"{self.v1}/secrets/VALUE"
        (warning,) = self.ok(self.call("PUT", path, {"value": "horse\n"}))["warnings"]
        self.assertIn("ends with a line break", warning)
        self.assertEqual(self.ok(self.call("PUT", path, {"value": "horse"})), {})

    def test_the_long_strings_of_a_json_secret_are_masked(self) -> None:
        value = json.dumps({"type": "account", "id": "0123456789abcdefghijklmn"}, indent=2)
        self.bessemer("secret", "set", "VALUE", stdin=value)
        self.assertEqual(self.printed("json.loads(value)"), ["{'type': 'account', 'id': '***'}"])

    def test_json_and_url_escapes_are_masked(self) -> None:
        self.bessemer("secret", "set", "VALUE", stdin="p\"a's/s +wö\\rd😀")
        cases = {
            "json.dumps(value)": '"***"',
            "json.dumps(json.dumps(value))": r'"\"***\""',
            "[value, value.encode()]": "['***', b'***']",
            "urllib.parse.quote(value)": "***",
            "urllib.parse.urlencode({'p': value})": "p=***",
        }
        self.assertEqual(self.printed(*cases), list(cases.values()))
