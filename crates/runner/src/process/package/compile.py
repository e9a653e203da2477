"""Compiles the sources named on standard input, without running them. Needs Python 3.7 or later.

The output file has the suffix of this interpreter's bytecode files, and then each source's bytecode
in order, empty if there is none. Each of these follows its length in four bytes, little-endian.
"""

import marshal
import os
import sys
from importlib.util import MAGIC_NUMBER, cache_from_source, source_hash

# PEP 552. A modification time would miss a task's change to a source within the same second.
CHECKED_HASH = MAGIC_NUMBER + b"\3\0\0\0"
UNCHECKED_HASH = MAGIC_NUMBER + b"\1\0\0\0"


def bytecode(path: str, level: int) -> bytes:
    with open(path, "rb") as file:
        source = file.read()
    header = CHECKED_HASH + source_hash(source)
    shipped = cache_from_source(path, optimization=level or "")
    if os.path.isfile(shipped):
        with open(shipped, "rb") as file:
            if file.read(len(header)).startswith((header, UNCHECKED_HASH)):
                return b""
    return header + marshal.dumps(compile(source, path, "exec", dont_inherit=True, optimize=level))


def imported_modules(paths: "list[str]") -> "set[str]":
    """The names in import statements, as paths. Parsing would double the time of a compilation."""
    names: set[str] = set()
    for path in filter(lambda path: os.access(path, os.R_OK), paths):
        with open(path, encoding="utf-8-sig", errors="replace") as file:
            lines = [line.partition("#")[0] for line in file if "import" in line]
        for statement in ";".join(lines).replace(":", ";").split(";"):
            words = statement.replace(",", " ").split()
            if words[:1] == ["import"]:
                names.update(words[1:])
            elif words[:1] == ["from"]:
                names.update(words[1:2])
    return {name.strip(".").replace(".", "/") for name in names} - {""}


def cached_directories(paths: "list[str]") -> "set[str]":
    """Those that have a `__pycache__`, or would get one when the package's imports run."""
    directories = set(map(os.path.dirname, paths))
    cached = {one for one in directories if os.path.isdir(os.path.join(one, "__pycache__"))}
    # An image can set these.
    if os.environ.get("PYTHONDONTWRITEBYTECODE") or os.environ.get("PYTHONPYCACHEPREFIX"):
        return cached
    modules = imported_modules(paths)

    def is_imported(path: str) -> bool:
        parts = path.split("/")
        return any("/".join(parts[first:]) in modules for first in range(len(parts)))

    for path in paths:
        directory, name = os.path.split(path)
        if name == "__init__.py" or is_imported(path[: -len(".py")]) or is_imported(directory):
            cached.add(directory)
    return cached


def main() -> None:
    os.nice(19)
    variable = os.environ.get("PYTHONOPTIMIZE") or "0"
    level = max(sys.flags.optimize, int(variable) if variable.isdigit() else 1)
    paths = os.fsdecode(sys.stdin.buffer.read()).split("\0")
    cached = set(map(os.path.dirname, paths)) if sys.argv[2] == "all" else cached_directories(paths)
    with open(sys.argv[1], "wb", buffering=0) as output:

        def write(record: bytes) -> None:
            output.write(len(record).to_bytes(4, "little") + record)

        write(os.path.basename(cache_from_source("x.py", optimization=level or ""))[1:].encode())
        for path in paths:
            try:
                record = bytecode(path, level) if os.path.dirname(path) in cached else b""
            except (SyntaxError, ValueError, OSError, MemoryError, RecursionError):
                # The task that imports it gets the error.
                record = b""
            write(record)


main()
