"""Writes the generated files of the SDKs and the console, and the manual's tables of settings.

With --check, it fails if one is stale.
"""

import argparse
import sys

import manual
import options_node
import options_python
import python
import settings
import typescript
from model import ROOT, load

EMITTERS = [
    python.emit,
    options_python.emit,
    typescript.emit,
    settings.emit,
    options_node.emit,
    manual.emit,
]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true")
    check = parser.parse_args().check
    api = load()
    for emit in EMITTERS:
        for name, text in emit(api).items():
            path = ROOT / name
            if path.exists() and path.read_text(encoding="utf-8") == text:
                continue
            if check:
                sys.exit(f"{name} is out of date. Run ./dev fix.")
            path.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
