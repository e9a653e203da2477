"""The version and commit of the binary, and the version that the manual names."""

import os
import pathlib
import re
import subprocess
import tomllib
import unittest

import testkit

ROOT = pathlib.Path(__file__).resolve().parents[2]
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


class Version(unittest.TestCase):
    def test_version_names_the_release_and_a_commit(self):
        shown = subprocess.check_output([testkit.binary(), "--version"], text=True)
        found = re.fullmatch(rf"bessemer {re.escape(VERSION)} \(commit (\S+?)(-dirty)?\)\n", shown)
        self.assertTrue(found, shown)
        if given := os.environ.get("BESSEMER_BUILD_COMMIT"):
            self.assertIn(f"(commit {given})", shown)
        elif (ROOT / ".git").exists():
            self.assertRegex(found[1], "^[0-9a-f]{12,}$")
        else:
            self.assertEqual(found[1], "unknown")

    def test_deployments_and_the_manual_name_this_version(self):
        pages = [*ROOT.glob("deploy/compose/*"), *ROOT.glob("docs/**/*.md")]
        text = "".join(page.read_text(errors="replace") for page in pages if page.is_file())
        self.assertEqual(set(re.findall(r"bessemer[-_:](\d+\.\d+\.\d+)", text)), {VERSION})
