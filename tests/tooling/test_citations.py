"""Every citation of a reference page, in source or documentation, names a section that exists."""

import functools
import pathlib
import re
import subprocess
import unittest
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
REFERENCE = ROOT / "docs/reference"
SECTION = r"\d+(?:\.\d+)?\b"
CHECK = r"[A-Z]\d+\b"
# "x.md 4.5", "x.md sections 3, 4 and 8", "x.md 4.2 to 4.8", "design 2, P4".
CITATION = re.compile(
    rf"\b(?P<page>[\w-]+\.md|[Dd]esign|reliability|Source: API)\)?,? (?:sections? )?"
    rf"(?P<places>{SECTION}(?:(?:, | and | to )(?:{SECTION}|{CHECK}))*)"
)
# A comment may wrap in the middle of a citation.
LINE_BREAK = re.compile(r"\n\s*//[/!]? ")


def citations(text: str) -> Iterator[tuple[str, str]]:
    """Yields the file name and the section number or id of each cited place."""
    for match in CITATION.finditer(LINE_BREAK.sub(" ", text)):
        name = match["page"].removesuffix(".md").lower().replace("source: api", "ironmq-v3")
        for place in re.findall(f"{CHECK}|{SECTION}", match["places"]):
            yield f"{name}.md", place


@functools.cache
def places(page: str) -> set[str]:
    """The numbers of a page's headings, and the ids in the first column of its tables."""
    path = REFERENCE / page
    text = path.read_text() if path.exists() else ""
    first_cells = " ".join(re.findall(r"^\|([^|]*)", text, re.MULTILINE))
    return {*re.findall(rf"^#+ ({SECTION})", text, re.MULTILINE), *re.findall(CHECK, first_cells)}


def unresolved(text: str) -> list[str]:
    return [f"{page} {place}" for page, place in citations(text) if place not in places(page)]


def sources() -> Iterator[pathlib.Path]:
    patterns = ["*.rs", "*.py", "*.md", "*.proto", "*.sh", "*.toml", "*.txt"]
    listed = subprocess.check_output(["git", "ls-files", "-z", *patterns], cwd=ROOT, text=True)
    for name in listed.split("\0"):
        path = ROOT / name
        if path.is_file() and not path.samefile(__file__):
            yield path


class CitationTest(unittest.TestCase):
    def test_every_citation_resolves(self) -> None:
        texts = {path: path.read_text(errors="replace") for path in sources()}
        self.assertTrue(any(any(citations(text)) for text in texts.values()))
        broken = [
            f"{path.relative_to(ROOT)}: {citation}"
            for path, text in texts.items()
            for citation in unresolved(text)
        ]
        self.assertEqual(broken, [], f"not a section of a page in {REFERENCE}")

    def test_missing_pages_sections_and_ids_are_found(self) -> None:
        for text, expected in [
            ("Source: ironmq-v3.md 4.5.", []),
            ("Source: ironmq-v3.md sections 3, 4.99 and 8.", ["ironmq-v3.md 4.99"]),
            ("/// (ironworker-v2.md\n    /// section 99)", ["ironworker-v2.md 99"]),
            ("Source: API 3.99", ["ironmq-v3.md 3.99"]),
            ("reliability 2, Q99; design 2, P99", ["reliability.md Q99", "design.md P99"]),
            ("Source: notes.md 1.2", ["notes.md 1.2"]),
        ]:
            with self.subTest(text):
                self.assertEqual(unresolved(text), expected)
