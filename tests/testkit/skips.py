"""How a script reports a check that it could not run.

`./dev` names a file in `TEST_SKIPS_FILE` and lists its lines in the summary. Under `CI=true` it
fails on each one that `.ci/expected-skips.txt` does not name.
"""

import os
import sys

# Exit status of a script that checked nothing, as in Automake and Meson.
STATUS = 77


def report(name, reason):
    """Records that the check `name` did not run. The script goes on with its other checks."""
    name, reason = (" ".join(str(text).split()) for text in (name, reason))
    print(f"    SKIPPED {name}: {reason}", flush=True)
    if path := os.environ.get("TEST_SKIPS_FILE"):
        with open(path, "a", encoding="utf-8") as file:
            file.write(f"{name}\t{reason}\n")


def stop(name, reason):
    """Ends a script that can run none of its checks."""
    report(name, reason)
    sys.exit(STATUS)
