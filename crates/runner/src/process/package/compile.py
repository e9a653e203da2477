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


def main() -> None:
    os.nice(19)
    variable = os.environ.get("PYTHONOPTIMIZE") or "0"
    level = max(sys.flags.optimize, int(variable) if variable.isdigit() else 1)
    with open(sys.argv[1], "wb", buffering=0) as output:

        def write(record: bytes) -> None:
            output.write(len(record).to_bytes(4, "little") + record)

        write(os.path.basename(cache_from_source("x.py", optimization=level or ""))[1:].encode())
        for path in sys.stdin.buffer.read().split(b"\0"):
            try:
                record = bytecode(os.fsdecode(path), level)
            except (SyntaxError, ValueError, OSError, MemoryError, RecursionError):
                # The task that imports it gets the error.
                record = b""
            write(record)


main()
