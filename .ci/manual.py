"""Builds the manual with mdBook, and checks the links and anchors of the result.

The pages are written to be read in the repository, so mdBook gets an adapted copy of them and of
every file that they link to, in the repository's layout. For coding assistants, the site also has
each page as Markdown beside its HTML, and an index of them in llms.txt.
"""

import argparse
import html
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import unquote, urlsplit

ROOT = Path(__file__).resolve().parents[1]
SUMMARY = ROOT / "docs/SUMMARY.md"
REDIRECTS = ROOT / ".ci/manual-redirects.txt"
ASSETS = {".png", ".jpg", ".svg", ".xz", ".gz", ".bin"}
# Code is matched too, so that nothing in it is taken for a link.
MARKUP = re.compile(
    r"^(?P<opening> *(?P<fence>`{3,})\w*)[^\n]*(?P<block>\n.*?^ *(?P=fence)$)"
    r"|`[^`\n]*`"
    r"|\]\((?P<path>[^\s:#)]+)(?P<anchor>#[^\s)]*)?\)",
    re.MULTILINE | re.DOTALL,
)
CONFIG = """\
[book]
title = "Bessemer"

[build]
create-missing = false
use-default-preprocessors = false

[preprocessor.mermaid]

[output.html]
additional-css = ["manual.css"]
no-section-label = true
smart-punctuation = false
fold.enable = true
print.enable = false
playground.runnable = false
search.use-boolean-and = true
search.chapter."docs/decisions".enable = false

[output.html.redirect]
"""
MERMAID = "mermaid.min.js"
STYLE = """\
:root { --content-max-width: 900px }
pre.mermaid { overflow-x: auto }
"""


def markdown(path: Path) -> str:
    """The page for a path: a folder becomes a list of its files, and source code one block."""
    if path.suffix == ".md":
        return path.read_text(encoding="utf-8")
    if path.is_dir():
        names = sorted(file.name for file in path.glob("[!._]*"))
        body = "\n".join(f"- [{name}]({path.name}/{name})" for name in names)
    else:
        body = f"`````{path.suffix[1:] or 'text'}\n{path.read_text(encoding='utf-8')}\n`````"
    return f"# `{path.relative_to(ROOT)}`\n\n{body}\n"


def resolve(page: Path, link: str) -> Path:
    path = (page.parent / link).resolve()
    if not path.exists() or not path.is_relative_to(ROOT):
        sys.exit(f"{page.relative_to(ROOT)} links to {link}, which is not in the repository")
    return path / "README.md" if (path / "README.md").exists() else path


def links(page: Path, text: str) -> list[Path]:
    return [resolve(page, match["path"]) for match in MARKUP.finditer(text) if match["path"]]


def staged(path: Path) -> Path:
    """The path of a file's copy, relative to the book's source."""
    path = path.relative_to(ROOT)
    if path.name == "README.md":
        return path.with_name("index.md")
    return path if path.suffix in {".md", *ASSETS} else path.with_name(f"{path.name}.md")


def adapt(page: Path, text: str, folder: Path) -> str:
    """Points links from `folder` at the copies, and drops the test marks of code blocks."""

    def replace(match: re.Match[str]) -> str:
        if match["fence"]:
            return match["opening"] + match["block"]
        if match["path"]:
            target = os.path.relpath(staged(resolve(page, match["path"])), folder)
            return f"]({target}{match['anchor'] or ''})"
        return match[0]

    return MARKUP.sub(replace, text)


def entry(page: Path) -> str:
    heading = re.search(r"^# (.*)", markdown(page), re.MULTILINE)
    return f"  - [{heading[1] if heading else page.name}]({staged(page)})"


def sidebar(pages: set[Path]) -> str:
    """SUMMARY.md, with each page that it omits below the listed README of an enclosing folder."""
    text = markdown(SUMMARY)
    rest = pages - set(links(SUMMARY, text))
    lines = []
    for line in text.splitlines():
        lines.append(adapt(SUMMARY, line, Path()))
        for index in links(SUMMARY, line):
            if index.name == "README.md" and line.startswith("- "):
                children = {page for page in rest if page.is_relative_to(index.parent)}
                lines += map(entry, sorted(children))
                rest -= children
    return "\n".join([*lines, "- [Other files]()", *map(entry, sorted(rest)), ""])


def stage(source: Path) -> None:
    """Writes the book's source: all that can be reached from SUMMARY.md."""
    pending, pages = [SUMMARY], set()
    while pending:
        path = pending.pop()
        copy = source / staged(path)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix in ASSETS:
            shutil.copyfile(path, copy)
        elif path not in pages:
            pages.add(path)
            text, folder = markdown(path), staged(path).parent
            pending += links(path, text)
            # Mermaid is large, so only pages with a chart load it.
            if "```mermaid" in text:
                text += f'\n<script src="{os.path.relpath(MERMAID, folder)}"></script>\n'
                text += "<script>mermaid.initialize({ startOnLoad: true })</script>\n"
            copy.write_text(adapt(path, text, folder), encoding="utf-8")
    (source / "SUMMARY.md").write_text(sidebar(pages), encoding="utf-8")


def redirects() -> str:
    """The entries of mdBook's table of redirects."""
    moves = [line.split() for line in REDIRECTS.read_text().splitlines() if line[0] != "#"]
    return "".join(
        f'"/docs/{old}.html" = "{os.path.relpath(new, Path(old).parent)}.html"\n'
        for old, new in moves
    )


def introduction(page: Path) -> str:
    """The first sentence of the page, without its links."""
    paragraphs = markdown(page).split("\n\n")
    first = next(
        (text for text in paragraphs if re.match(r"[\w*`\[]", text) and text[:3] != "```"), ""
    )
    plain = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", " ".join(first.split()))
    return re.split(r"(?<=[.?]) (?=[A-Z`])", plain)[0]


def write_markdown(site: Path) -> None:
    """Writes the pages as Markdown, and llms.txt in the format of llmstxt.org."""
    pending, pages = [SUMMARY], set()
    while pending:
        page = pending.pop()
        if page not in pages and page.suffix not in ASSETS:
            pages.add(page)
            text, copy = markdown(page), site / staged(page)
            pending += links(page, text)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(adapt(page, text, staged(page).parent), encoding="utf-8")
    lines = ["# Bessemer", "", f"> {introduction(ROOT / 'README.md')}", ""]
    for line in markdown(SUMMARY).splitlines()[1:]:
        if line.startswith("# "):
            lines += ["", f"#{line}", ""]
        for page in links(SUMMARY, line):
            link = adapt(SUMMARY, line, Path()).strip().removeprefix("- ")
            lines.append(f"- {link}: {introduction(page)}")
    (site / "llms.txt").write_text("\n".join([*lines, ""]), encoding="utf-8")


def broken_links(site: Path) -> list[str]:
    pages = {page: page.read_text(encoding="utf-8") for page in site.resolve().rglob("*.html")}
    broken = []
    for page, text in sorted(pages.items()):
        for link in re.findall(r'<(?:a|img|script) [^>]*?(?:href|src)="([^"]*)"', text):
            url = urlsplit(html.unescape(link))
            target = (page.parent / unquote(url.path)).resolve() if url.path else page
            anchor = f'id="{unquote(url.fragment)}"' if url.fragment else ""
            if not url.scheme and not (target.exists() and anchor in pages.get(target, "")):
                broken.append(f"{page.relative_to(site.resolve())}: broken link to {link}")
    return broken


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("site", type=Path, help="output directory, whose contents are replaced")
    site = parser.parse_args().site.resolve()
    with tempfile.TemporaryDirectory() as directory:
        book = Path(directory)
        stage(book / "src")
        # Only the library is kept: the theme script that comes with it fails on mdBook 0.5.
        (book / "book.toml").touch()
        quiet = {**os.environ, "RUST_LOG": "warn"}
        subprocess.run(["mdbook-mermaid", "install", book], env=quiet, check=True)
        shutil.move(book / MERMAID, book / "src")
        (book / "manual.css").write_text(STYLE)
        (book / "book.toml").write_text(CONFIG + redirects())
        subprocess.run(["mdbook", "build", book, "--dest-dir", site], check=True)
    write_markdown(site)
    if broken := broken_links(site):
        sys.exit("\n".join(broken))


if __name__ == "__main__":
    main()
