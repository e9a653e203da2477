"""Lists the Python SDK's public names and signatures, and the types that they refer to.

It reads the source, because some annotations exist only for type checkers. Imports, aliases and
base classes are resolved, so the list does not depend on which private module declares a name.
"""

import ast
import collections
import pathlib
from collections.abc import Iterator

from released_support import REQUIRED, Fact

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
Function = ast.FunctionDef | ast.AsyncFunctionDef
# The modules that applications import, with the public names that their `__all__` does not list.
# `django.Backend` implements an interface of Django, so `app/django_jobs.py` checks its behavior.
PUBLIC_MODULES = {
    "celery": [],
    "django": ["submit_on_commit"],
    "django.outbox": [],
    "flask": ["install"],
    "hooks": [],
    "opentelemetry": ["install"],
    "outbox": [],
    "sentry": ["install"],
    "sqlalchemy": [],
    "testing": ["Eager", "Submitted", "eager", "record"],
}


def is_public(name: str) -> bool:
    is_special = name.endswith("__") and name not in ("__repr__", "__str__", "__getattr__")
    return is_special or not name.startswith("_")


def statements(body: list[ast.stmt]) -> Iterator[ast.stmt]:
    """Includes those under `if TYPE_CHECKING`."""
    for node in body:
        yield from statements(node.body) if isinstance(node, ast.If) else [node]


def declared_name(node: ast.AST) -> str:
    match node:
        case ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)):
            return name
    return getattr(node, "name", "")


class PythonApi:
    """`facts` describes the package in the directory `package`."""

    def __init__(self, package: pathlib.Path) -> None:
        self.modules = {
            ".".join(path.relative_to(package).with_suffix("").parts): ast.parse(path.read_text())
            for path in package.rglob("*.py")
        }
        self.module_of = {
            node: module for module, tree in self.modules.items() for node in ast.walk(tree)
        }
        self.facts: set[Fact] = set()
        self.classes: dict[str, ast.ClassDef] = {}
        (exported,) = self.find("__init__", "__all__")
        for name in [*ast.literal_eval(exported.value), "__version__"]:
            self.facts.add((name, "exported"))
            self.add(name, self.find("__init__", name))
        for name in "LocalCluster", "local_cluster":
            self.facts.update((name, "in bessemer.testing") for _ in self.find("testing", name))
            self.add(name, self.find("testing", name))
        for module, names in PUBLIC_MODULES.items():
            self.add_module(module, names)
        self.add_pytest_plugin()

    def module_at(self, *parts: str) -> str:
        """The key in `modules` of a module or a package."""
        name = ".".join(parts)
        return name if name in self.modules else ".".join([*parts, "__init__"])

    def add_module(self, public_name: str, names: list[str]) -> None:
        """A missing module or name has no facts, which the comparison reports."""
        if (module := self.module_at(public_name)) not in self.modules:
            return
        listed = [ast.literal_eval(node.value) for node in self.find(module, "__all__")]
        for name in sum(listed, names):
            if nodes := self.find(module, name):
                self.facts.add((f"{public_name}.{name}", "exported"))
                # A class has the same label as in the signatures that refer to it, unless another
                # class has that label.
                is_class = isinstance(nodes[0], ast.ClassDef)
                is_free = self.classes.get(name, nodes[0]) is nodes[0]
                self.add(name if is_class and is_free else f"{public_name}.{name}", nodes)

    def find(self, module: str, name: str) -> list[ast.AST]:
        """The declarations of a name, of which overloads have several. None outside the SDK."""
        found = []
        for node in statements(self.modules[module].body):
            if declared_name(node) == name:
                found.append(node)
            elif isinstance(node, ast.ImportFrom) and node.level:
                parents = module.split(".")[: -node.level]
                for alias in node.names:
                    if (alias.asname or alias.name) != name:
                        continue
                    if node.module:
                        return self.find(self.module_at(*parents, node.module), alias.name)
                    if imported := self.modules.get(self.module_at(*parents, alias.name)):
                        return [imported]
                    return self.find(self.module_at(*parents), alias.name)
        return found

    def resolve(self, node: ast.expr) -> ast.AST | None:
        match node:
            case ast.Name(name):
                return next(iter(self.find(self.module_of[node], name)), None)
            case ast.Attribute(owner, name) if module := self.resolve(owner):
                return next(iter(self.find(self.module_of[module], name)), None)
        return None

    def union(self, name: str, node: ast.expr) -> set[str]:
        """The alternatives of a type. Literal values become facts of `name`, so they may grow."""
        match node:
            case ast.BinOp(left, ast.BitOr(), right):
                return self.union(name, left) | self.union(name, right)
            case ast.Subscript(ast.Name("Union"), ast.Tuple(items)):
                return {one for item in items for one in self.union(name, item)}
            case ast.Subscript(ast.Name("Optional"), item):
                return self.union(name, item) | {"None"}
            case ast.Subscript(ast.Name("Literal"), items):
                values = getattr(items, "elts", [items])
                self.facts.update((name, f"={ast.unparse(value)}") for value in values)
                return {"Literal"}
            case ast.Subscript(generic, items):
                return {f"{self.text(name, generic)}[{self.text(name, items)}]"}
            case ast.Tuple(items) | ast.List(items):
                text = ", ".join(self.text(name, item) for item in items)
                return {f"[{text}]" if isinstance(node, ast.List) else text}
        match target := self.resolve(node):
            case ast.ClassDef(label):
                label = f"schemas.{label}" if self.module_of[target] == "_schemas" else label
                self.add_class(label, target)
                return {label}
            case ast.Assign(value=ast.Call(ast.Name("TypeVar"), _, [ast.keyword("bound", bound)])):
                for one in self.union(name, bound):
                    self.facts.add((name, f"bound {one}"))
            case ast.Assign(value=value) | ast.AnnAssign(value=value):
                if not isinstance(value, ast.Call):
                    return self.union(name, value)
        return {ast.unparse(node)}

    def text(self, name: str, node: ast.expr) -> str:
        return "|".join(sorted(self.union(name, node)))

    def add_input(self, name: str, node: ast.expr, is_required: bool) -> None:
        self.facts.add((name, REQUIRED if is_required else "optional"))
        self.facts.update([(name, f"accepts {one}") for one in self.union(name, node)])

    def add(self, name: str, nodes: list[ast.AST]) -> None:
        overloads = 0
        for node in nodes:
            if isinstance(node, ast.ClassDef):
                self.add_class(name, node)
            elif not isinstance(node, FUNCTIONS):
                self.facts.add((name, "attribute"))
                if isinstance(node, ast.AnnAssign):
                    self.facts.add((name, f"is {self.text(name, node.annotation)}"))
            elif "overload" in map(ast.unparse, node.decorator_list):
                overloads += 1
                self.add_function(f"{name}#{overloads}", node)
            else:
                self.add_function(name, node)

    def add_result(self, name: str, node: Function) -> None:
        """A subclass of a list type is also a result of that type."""
        text = self.text(name, node.returns)
        self.facts.add((name, f"returns {text}"))
        for one in self.modules["testing"].body:
            for base in map(ast.unparse, one.bases if isinstance(one, ast.ClassDef) else ()):
                if base.startswith("list["):
                    self.facts.add((name, f"returns {text.replace(declared_name(one), base)}"))

    def add_function(self, name: str, node: Function) -> None:
        self.facts.add((name, "def" if isinstance(node, ast.FunctionDef) else "async def"))
        self.add_result(name, node)
        self.facts.update((name, f"@{ast.unparse(one)}") for one in node.decorator_list)
        args = node.args
        positional = [one for one in args.posonlyargs + args.args if one.arg not in ("self", "cls")]
        defaults = dict(zip(reversed(positional), reversed(args.defaults), strict=False))
        defaults |= zip(args.kwonlyargs, args.kw_defaults, strict=True)
        for one in positional + args.kwonlyargs:
            parameter, default = f"{name}.{one.arg}", defaults.get(one)
            self.add_input(parameter, one.annotation, is_required=not default)
            if default:
                self.facts.add((parameter, f"default {ast.unparse(default)}"))
            if one in positional:
                self.facts.add((parameter, f"position {positional.index(one) + 1}"))
            if one not in args.posonlyargs:
                self.facts.add((parameter, "keyword"))
        for stars, one in ("*", args.vararg), ("**", args.kwarg):
            if one:
                self.add_input(f"{name}.{stars}", one.annotation, is_required=False)

    def ancestry(self, node: ast.ClassDef) -> Iterator[ast.ClassDef]:
        """The base classes in the SDK, and then the class."""
        for base in filter(None, map(self.resolve, node.bases)):
            yield from self.ancestry(base)
        yield node

    def add_class(self, name: str, node: ast.ClassDef) -> None:
        if name in self.classes:
            return
        self.classes[name] = node
        self.facts.add((name, "class"))
        ancestry = list(self.ancestry(node))
        bases = {ast.unparse(base) for one in ancestry for base in one.bases}
        self.facts.update((name, f"extends {base}") for base in bases)
        members = {}
        for one in ancestry:
            if "TypedDict" in bases and not name.startswith("schemas."):
                self.add_options(name, one)
            else:
                members |= class_members(one)
        for member in filter(is_public, members):
            self.add(f"{name}.{member}", members[member])

    def add_options(self, name: str, node: ast.ClassDef) -> None:
        is_total = "total=False" not in map(ast.unparse, node.keywords)
        for field in node.body:
            match field:
                case ast.AnnAssign(
                    ast.Name(key), ast.Subscript(ast.Name("Required" | "NotRequired" as mark), kind)
                ):
                    self.add_input(f"{name}.{key}", kind, mark == "Required")
                case ast.AnnAssign(ast.Name(key), kind):
                    self.add_input(f"{name}.{key}", kind, is_total)

    def add_pytest_plugin(self) -> None:
        for node in ast.walk(self.modules["pytest_plugin"]):
            match node:
                case ast.Call(ast.Attribute(attr="addini"), [ast.Constant(option), *_]):
                    self.facts.add((f"pytest {option}", "ini option"))
                case ast.FunctionDef(name, decorator_list=[decorator]):
                    name = f"pytest {name}"
                    self.facts.add((name, f"@{ast.unparse(decorator)}"))
                    self.add_result(name, node)


def class_members(node: ast.ClassDef) -> dict[str, list[ast.AST]]:
    """Includes the attributes that its methods assign."""
    members = collections.defaultdict(list)
    for one in filter(declared_name, statements(node.body)):
        members[declared_name(one)].append(one)
    for one in ast.walk(node):
        match one.target if isinstance(one, ast.AnnAssign) else one:
            case ast.Attribute(ast.Name("self"), name, ast.Store()):
                members[name].append(one)
    return members
