"""Functions whose worker stops after it has registered them, so that their tasks cannot start."""

import bessemer

# A project has at most 1,000 functions.
COUNT = 950

for number in range(COUNT):
    globals()[f"blocked_{number}"] = bessemer.task(name=f"blocked-{number}")(lambda: None)
