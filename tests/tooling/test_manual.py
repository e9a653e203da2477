"""The manual's table of contents, and the parts of `./dev docs` that need no mdBook."""

import re
import runpy
import shutil
import subprocess
import tempfile
import tomllib
import types
import unittest
from pathlib import Path

from testkit import ROOT

manual = types.SimpleNamespace(**runpy.run_path(str(ROOT / ".ci/manual.py")))
DOCS = manual.SUMMARY.parent


def linked(page):
    return manual.links(page, page.read_text())


class ManualTest(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_the_summary_lists_every_page_once(self):
        listed = linked(manual.SUMMARY)
        self.assertEqual([page for page in listed if listed.count(page) > 1], [])
        for folder in (DOCS / "errors", DOCS / "decisions"):
            listed += [page for page in linked(folder / "README.md") if page.parent == folder]
        missing = set(DOCS.rglob("*.md")) - {manual.SUMMARY, *listed}
        self.assertFalse(missing, "list it in docs/SUMMARY.md, or the index of errors or decisions")

    def test_the_sidebar_has_every_linked_page_once(self):
        manual.stage(self.directory)
        sidebar = (self.directory / "SUMMARY.md").read_text()
        for page in ("index.md", "docs/errors/DiskFull.md", "deploy/helm/index.md", "LICENSE.md"):
            self.assertEqual(sidebar.count(f"]({page})"), 1, page)
            self.assertTrue((self.directory / page).exists(), page)

    def test_assistants_get_every_page_as_markdown_and_an_index(self):
        manual.write_markdown(self.directory)
        index = (self.directory / "llms.txt").read_text()
        entries = re.findall(r"^- \[.*?\]\((\S+)\): \S", index, re.MULTILINE)
        self.assertEqual(entries, [str(manual.staged(page)) for page in linked(manual.SUMMARY)])
        for page in entries:
            text = (self.directory / page).read_text()
            self.assertNotRegex(text, r"<script src|```sh run", page)

    def test_each_redirect_leads_from_a_missing_page_to_an_existing_one(self):
        for old, new in tomllib.loads(manual.redirects()).items():
            page = ROOT / old[1:]
            self.assertFalse(page.with_suffix(".md").exists(), old)
            self.assertTrue((page.parent / new).with_suffix(".md").exists(), new)

    def test_links_are_adapted_and_code_is_kept(self):
        for text, expected in [
            ("[`a`](../deploy/README.md#b)", "[`a`](../deploy/index.md#b)"),
            ("[a](errors)", "[a](errors/index.md)"),
            ("[a](#b) `f[0](x)`", "[a](#b) `f[0](x)`"),
            ("```python no-run: a reason\nf[0](x)\n```", "```python\nf[0](x)\n```"),
        ]:
            self.assertEqual(manual.adapt(DOCS / "page.md", text, Path("docs")), expected)

    def test_missing_files_and_anchors_are_reported(self):
        links = "".join(f'<a href="{to}">' for to in ("a.html#here", "#gone", "b.html"))
        (self.directory / "a.html").write_text(f'<h1 id="here">{links}')
        self.assertEqual(
            manual.broken_links(self.directory),
            ["a.html: broken link to #gone", "a.html: broken link to b.html"],
        )

    def test_without_mdbook_the_error_says_how_to_install_it(self):
        script = 'source "$1/dev"; DOCS=$2 PATH=$2; cmd_docs'
        command = [shutil.which("bash"), "-c", script, "test", ROOT, self.directory]
        result = subprocess.run(command, capture_output=True, text=True, timeout=60)
        self.assertEqual(result.returncode, 3, result.stderr)
        self.assertIn("cargo install --locked mdbook@", result.stderr)
