"""Writes the manual's references of the Python and Node SDKs from the SDKs' sources.

Usage: python3 sdk/reference [--check] [LANGUAGE...]

./dev fix runs it, and ./dev lint runs it with --check. Both use the linters' virtual environment.
"""

from __future__ import annotations

import argparse
import importlib
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The function render() of the module LANGUAGE_page returns a page in docs/reference.
LANGUAGES = ("python", "node")


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="sdk/reference", description="Generate the SDKs' references."
    )
    parser.add_argument(
        "--check", action="store_true", help="Fail if a page is outdated, and write nothing."
    )
    parser.add_argument(
        "languages", nargs="*", metavar="LANGUAGE", help="python or node. The default is both."
    )
    arguments = parser.parse_args()
    for language in set(arguments.languages) - set(LANGUAGES):
        parser.error(f"{language} has no generated reference. Choose from {', '.join(LANGUAGES)}.")

    status = 0
    for language in arguments.languages or LANGUAGES:
        text = importlib.import_module(f"{language}_page").render()
        path = ROOT / "docs" / "reference" / f"{language}.md"
        if path.exists() and path.read_text(encoding="utf-8") == text:
            continue
        if arguments.check:
            print(f"{path.relative_to(ROOT)} is outdated. Run ./dev fix.", file=sys.stderr)
            status = 1
        else:
            path.write_text(text, encoding="utf-8")
    return status


if __name__ == "__main__":
    sys.exit(main())
