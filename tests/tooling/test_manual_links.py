"""Every link to the manual, from the program, the alerts or any page, has its page and anchor."""

import collections
import functools
import re
import subprocess
import unittest
from collections.abc import Iterator
from pathlib import Path

from testkit import ROOT

# Samples of released formats and SDKs name the manual of their own release.
FROZEN = ("tests/compat/", "tests/fuzz/corpus/", "crates/console/assets/vendor/")
# These make up pages, to test the checks of pages.
INVENTED = ("tests/tooling/", "tools/xtask/")
PATH = re.compile(r"(?<![\w-])(docs/[\w/-]+\.md)(?:#([\w-]+))?")
LINK = re.compile(r"\]\(([^\s:#)]*)(?:#([^\s)]+))?\)")
BLOCK = re.compile(r"^( *)(`{3,}).*?^\1\2$", re.MULTILINE | re.DOTALL)
SPAN = re.compile(r"`[^`\n]*`")


@functools.cache
def anchors(page: Path) -> set[str]:
    """As GitHub and mdBook derive them from the headings."""
    text, counts = BLOCK.sub("", page.read_text()), collections.Counter[str]()
    found = set(re.findall(r'<a (?:id|name)="([^"]+)"', text))
    for heading in re.findall(r"^#+ (.*)", text, re.MULTILINE):
        plain = re.sub(r"\]\([^)]*\)", "", heading).lower()
        name = re.sub(r"[^\w -]", "", plain).replace(" ", "-")
        found.add(f"{name}-{counts[name]}" if counts[name] else name)
        counts[name] += 1
    return found


def broken(name: str, text: str) -> Iterator[str]:
    targets = [(ROOT / path, anchor) for path, anchor in PATH.findall(text)]
    if name.endswith(".md"):
        page, prose = ROOT / name, SPAN.sub("", BLOCK.sub("", text))
        targets += [
            (page.parent / to if to else page, anchor) for to, anchor in LINK.findall(prose)
        ]
    for target, anchor in targets:
        is_page = target.suffix == ".md" and target.exists()
        if not target.exists() or (anchor and is_page and anchor not in anchors(target)):
            yield f"{name}: {target.resolve().relative_to(ROOT)}#{anchor}"


class Links(unittest.TestCase):
    def test_every_page_and_anchor_that_a_tracked_file_names_exists(self):
        listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True)
        if listed.returncode != 0:
            self.skipTest("this is not a git checkout")
        names = [name for name in listed.stdout.split("\0") if (ROOT / name).is_file()]
        names = [name for name in names if not name.startswith(FROZEN + INVENTED)]
        texts = {name: (ROOT / name).read_text(errors="replace") for name in names}
        self.assertIn("docs/operate/runbooks.md#", texts["deploy/monitoring/rules/cluster.yml"])
        self.assertEqual([line for it in texts.items() for line in broken(*it)], [])

    def test_a_missing_page_or_anchor_is_found(self):
        self.assertEqual(list(broken("a.rs", "docs/README.md#where-to-start")), [])
        for name, text in [
            ("a.rs", "See docs/gone.md."),
            ("a.yml", "docs/README.md#gone"),
            ("docs/README.md", "[a](#gone)"),
            ("docs/README.md", "[a](start/gone.md)"),
        ]:
            self.assertEqual(len(list(broken(name, text))), 1, text)

    def test_only_the_upgrade_pages_name_a_release_or_a_cluster_version(self):
        exempt = ("operate/upgrades.md", "reference/", "decisions/", "errors/", "evidence/")
        pattern = re.compile(
            r"(?<![\w.:-])0\.[1-9]\.0\b(?![.-]\w)|[Cc]luster\s+version\s+\d|\(v\d\)"
        )
        pages = {str(page.relative_to(ROOT / "docs")): page for page in ROOT.glob("docs/**/*.md")}
        found = {
            name: pattern.findall(BLOCK.sub("", page.read_text()))
            for name, page in pages.items()
            if not name.startswith(exempt)
        }
        self.assertEqual({name: named for name, named in found.items() if named}, {})
