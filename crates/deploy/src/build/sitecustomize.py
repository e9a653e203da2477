"""Gives a package the import order of a virtual environment. Added by `bessemer deploy`.

The application and its dependencies share the package's top directory. `dependencies.txt` names
the entries of the latter, which come after PYTHONPATH and the standard library.
The runner puts this directory on PYTHONPATH, so every Python process of a task runs this file.
Afterwards this directory marks the place of the dependencies in `sys.path`.
"""

import os
import site
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder

HERE = os.path.dirname(os.path.realpath(__file__))
ROOT = os.path.dirname(HERE)
SCRIPT = getattr(sys, "argv", [""])[0]


class DependenciesLast:
    """Finds the module that a dependency would hide while ROOT is early in `sys.path`."""

    def __init__(self, names: "set[str]", later: "set[str]") -> None:
        self.names, self.later = names, later

    def find_spec(
        self, name: str, path: object = None, target: object = None
    ) -> "ModuleSpec | None":
        if name not in self.names or HERE not in sys.path:
            return None
        earlier = sys.path[: sys.path.index(HERE)]
        try:
            earlier = [one for one in earlier if os.path.realpath(one) not in self.later]
        except FileNotFoundError:
            # The working directory was deleted.
            return None
        spec = PathFinder.find_spec(name, earlier)
        # A directory without `__init__.py` hides nothing.
        return spec if spec and spec.origin else None


class LinkedSources:
    """Gives a module that deploy linked from `src` its real `__file__`, as an editable install."""

    def __init__(self) -> None:
        self.src = os.path.join(ROOT, "src")
        self.names = {entry.partition(".")[0] for entry in os.listdir(self.src)}

    def find_spec(
        self, name: str, path: "Sequence[str] | None" = None, target: object = None
    ) -> "ModuleSpec | None":
        parts = name.split(".")
        if parts[0] not in self.names:
            return None
        usual = PathFinder.find_spec(name, path)
        real = PathFinder.find_spec(name, [os.path.join(self.src, *parts[:-1])])
        if not (usual and usual.origin and real and real.origin):
            return None
        return real if os.path.realpath(usual.origin) == os.path.realpath(real.origin) else None


def is_installed_tool() -> bool:
    """Whether this is a program of the runner or the image, which needs its own libraries first."""
    home = os.path.dirname(ROOT) + os.sep
    return os.path.isfile(SCRIPT) and not os.path.realpath(SCRIPT).startswith(home)


def starts_in_root() -> bool:
    """Whether Python is about to put ROOT first in `sys.path`."""
    adds_directory = SCRIPT not in ("", "-", "-c") and not getattr(sys.flags, "safe_path", False)
    # For "-m", that is the working directory.
    directory = os.path.dirname(os.path.realpath(SCRIPT))
    return adds_directory and directory == ROOT and not os.path.isdir(SCRIPT)


def add_dependencies(entries: "list[str]") -> None:
    standard = os.path.dirname(os.__file__)
    place = sys.path.index(standard) if standard in sys.path else 0
    while place < len(sys.path) and not sys.path[place].endswith("-packages"):
        place += 1
    installed = sys.path[place:]
    names = {entry.partition(".")[0] for entry in entries if not entry.endswith(".pth")}
    finder = DependenciesLast(names, {ROOT, *map(os.path.realpath, installed)})
    sys.meta_path.insert(sys.meta_path.index(PathFinder), finder)
    sys.path += [HERE, ROOT]
    for entry in entries:
        if entry.endswith(".pth") and not entry.startswith("."):
            site.addpackage(ROOT, entry, set(sys.path))
    if not is_installed_tool():
        sys.path.sort(key=installed.__contains__)


def run_hidden_module(entries: "list[str]") -> None:
    """Runs the `sitecustomize` that Python would have found without this one."""
    is_dependency = bool({"sitecustomize", "sitecustomize.py"} & set(entries))
    place = sys.path.index(HERE)
    path = sys.path[:place] + sys.path[place + (1 if is_dependency else 2) :]
    spec = PathFinder.find_spec("sitecustomize", path)
    if spec and spec.loader:
        from importlib.util import module_from_spec

        module = sys.modules["sitecustomize"] = module_from_spec(spec)
        spec.loader.exec_module(module)


def main() -> None:
    sys.path[:] = [one for one in sys.path if os.path.realpath(one) != HERE]
    with open(os.path.join(HERE, "dependencies.txt"), encoding="utf-8") as file:
        entries = file.read().splitlines()
    add_dependencies(entries)
    if os.path.isdir(os.path.join(HERE, "linked-src")):
        sys.meta_path.insert(sys.meta_path.index(PathFinder), LinkedSources())
    if not sys.flags.no_site:
        run_hidden_module(entries)
    # With a second entry, `importlib.metadata` would list every distribution twice.
    if starts_in_root() or sys.path.count(ROOT) > 1:
        del sys.path[sys.path.index(ROOT, sys.path.index(HERE))]


main()
