"""Prints why a handler cannot be loaded, without running it: check_handler.py FILE FUNCTION."""

import pathlib
import re
import symtable
import sys

file, function = sys.argv[1:]
text = pathlib.Path(file).read_text("utf-8-sig", "replace")
try:
    names = symtable.symtable(text, file, "exec").get_identifiers()
except SyntaxError as error:
    major, minor = sys.version_info[:2]
    print(f"is not valid Python {major}.{minor} at line {error.lineno}")
else:
    is_dynamic = re.search(r"import\s*\*|\b(globals|locals|exec)\(|vars\(\)|sys\.modules", text)
    if function not in names and "__getattr__" not in names and not is_dynamic:
        print(f"does not define {function}")
