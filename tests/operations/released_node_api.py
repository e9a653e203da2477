"""Lists the Node SDK's type declarations and runtime exports.

The tests have no TypeScript compiler, so this parses the subset that the `.d.ts` files use, and
raises on anything else. The list does not depend on which file declares an exported name.
"""

import collections
import json
import pathlib
import re
from collections.abc import Iterator

from released_support import REQUIRED, Fact
from testkit import execute

# Tokens. A bracket and its contents are a nested list, which starts with the opening bracket.
Tokens = list["str | Tokens"]

TOKEN = re.compile(r'//[^\n]*|/\*.*?\*/|("[^"]*"|[\w$]+(?:\.[\w$]+)*|=>|\.\.\.|\S)', re.S)
CLOSING = {"(": ")", "[": "]", "{": "}", "<": ">"}
RUNTIME_EXPORTS = """
const path = require.resolve(process.argv[1]), facts = [];
import(require("node:url").pathToFileURL(path)).then((imported) => {
  for (const [name, value] of Object.entries(require(path))) {
    facts.push([name, `require gives ${typeof value}`]);
    facts.push([name, `import gives ${typeof imported[name]}`]);
    for (const [key, member] of typeof value === "object" ? Object.entries(value) : []) {
      facts.push([name, `has ${typeof member} ${key}`]);
    }
    for (let at = value.prototype; at && at !== Object.prototype; at = Object.getPrototypeOf(at)) {
      if (at !== value.prototype) facts.push([name, `instanceof ${at.constructor.name}`]);
      for (const key of Object.getOwnPropertyNames(at)) facts.push([`${name}.${key}`, "defined"]);
    }
  }
  console.log(JSON.stringify(facts));
});
"""


def statements(path: pathlib.Path) -> Iterator[Tokens]:
    stack: list[Tokens] = [[]]
    for token in filter(None, TOKEN.findall(path.read_text())):
        if token in CLOSING:
            stack.append([token])
        elif token in CLOSING.values():
            closed = stack.pop()
            stack[-1].append(closed[:-1] if closed[-1] in (",", ";") else closed)
        else:
            stack[-1].append(token)
        has_body = "class" in stack[0] or "interface" in stack[0]
        if len(stack) == 1 and token == ("}" if has_body else ";"):
            yield stack[0] if has_body else stack[0][:-1]
            stack = [[]]
    assert stack == [[]], f"cannot parse the end of {path}"


def split(tokens: Tokens, *separators: str) -> list[Tokens]:
    parts: list[Tokens] = [[]]
    for token in tokens:
        if token in separators:
            parts.append([])
        else:
            parts[-1].append(token)
    return [part for part in parts if part]


def exported_names(path: pathlib.Path) -> Iterator[str]:
    for statement in statements(path):
        match [token for token in statement if token not in ("type", "declare")]:
            case ["export", "*", "from", source]:
                yield from exported_names((path.parent / json.loads(source)).with_suffix(".d.ts"))
            case ["export", ["{", *names], *_]:
                yield from (name[-1] for name in split(names, ","))
            case ["export", "*", "as", name, *_]:
                yield name
            case ["export", "class" | "interface" | "function" | "const", name, *_]:
                yield name
            case ["export", name, *_]:
                yield name


class NodeApi:
    """`facts` describes the package in the directory `package`."""

    def __init__(self, package: pathlib.Path) -> None:
        self.facts: set[Fact] = set()
        self.declared: dict[str, list[Tokens]] = collections.defaultdict(list)
        for path in package.glob("lib/**/*.d.ts"):
            prefix = "schemas." if path.name == "schemas.d.ts" else ""
            for statement in statements(path):
                match [token for token in statement if token not in ("export", "declare")]:
                    case [str(kind), str(name), *rest] if kind not in ("import", "*"):
                        self.declared[prefix + name].append([kind, *rest])
        entries = json.loads((package / "package.json").read_text())["exports"]
        self.facts.update(("package.json", f"exports {entry}") for entry in entries)
        exported = set(exported_names(package / entries["."]["types"]))
        self.facts.update((name, "exported") for name in exported)
        for name, declarations in self.declared.items():
            if name.partition(".")[0] in exported:
                for index, tokens in enumerate(declarations):
                    self.add(f"{name}#{index + 1}" if index else name, tokens)
        names = {name for name, _ in self.facts}
        runtime = execute("node", "-e", RUNTIME_EXPORTS, package / entries["."]["default"]).stdout
        # A method without a declaration is private.
        self.facts.update((name, item) for name, item in json.loads(runtime) if name in names)

    def text(self, name: str, tokens: Tokens) -> str:
        """String literals become facts of `name`, so that their union may grow."""
        words = []
        for token in tokens:
            if isinstance(token, list):
                words.append(token[0] + self.text(name, token[1:]) + CLOSING[token[0]])
            elif token.startswith('"'):
                self.facts.add((name, f"={token}"))
                words.append("literal")
            elif (alias := self.declared.get(token, [[]])[0])[:2] == ["type", "="]:
                words.append(self.text(name, alias[2:]))
            else:
                words.append(token)
        text = re.sub(r" (?=[|,;:?<\[(])|(?<=\|) ", "", " ".join(words)).lstrip("|")
        return re.sub(r"literal(\|literal)+", "literal", text)

    def add(self, name: str, tokens: Tokens) -> None:
        kind, *rest = tokens
        self.facts.add((name, kind))
        match kind, self.without_generics(name, rest):
            case "function", signature:
                self.add_type(name, signature, is_input=False)
            case "type" | "const", ["=" | ":", *value]:
                self.add_type(name, value, is_input=False)
            case "class" | "interface", [*heritage, ["{", *body]]:
                for base in split(heritage[1:], ","):
                    inherited = self.declared.get(base[0])
                    if kind == "interface" and len(base) == 1 and inherited:
                        self.add(name, inherited[0])
                    else:
                        self.facts.add((name, f"extends {self.text(name, base)}"))
                is_input = re.fullmatch(r"\w+(Options|Settings)", name) is not None
                self.add_members(name, body, is_input)
            case _:
                raise ValueError(f"cannot parse the declaration of {name}: {tokens}")

    def without_generics(self, name: str, tokens: Tokens) -> Tokens:
        match tokens:
            case [["<", *parameters], *rest]:
                for index, parameter in enumerate(split(parameters, ","), 1):
                    own = f"{name}.<{index}>"
                    self.facts.add((own, self.text(own, parameter)))
                    self.facts.add((own, "optional" if "=" in parameter else REQUIRED))
                return rest
        return tokens

    def add_members(self, owner: str, body: Tokens, is_input: bool) -> None:
        seen: collections.Counter[str] = collections.Counter()
        for member in split(body, ";", ","):
            is_readonly = member[0] == "readonly"
            rest, words = member[is_readonly:], []
            while isinstance(rest[0], str) and rest[0] not in ("?", ":"):
                words.append(rest.pop(0))
            key = " ".join(words) or "()"
            seen[key] += 1
            name = f"{owner}.{key}" + (f"#{seen[key]}" if seen[key] > 1 else "")
            if not is_readonly and rest[0] in ("?", ":"):
                self.facts.add((name, "writable"))
            self.add_value(name, rest, is_input)

    def add_value(self, name: str, tokens: Tokens, is_input: bool) -> None:
        """`tokens` follow the name of a member or parameter."""
        is_optional = tokens[0] == "?"
        self.facts.add((name, "optional" if is_optional else REQUIRED if is_input else "present"))
        tokens = tokens[is_optional:]
        self.add_type(name, tokens[tokens[0] == ":" :], is_input)

    def add_type(self, name: str, tokens: Tokens, is_input: bool) -> None:
        """An input may accept more types. The type of an output is fixed."""
        match self.without_generics(name, tokens):
            case [["(", *parameters], *result] if result[:1] in ([], [":"], ["=>"]):
                for index, parameter in enumerate(split(parameters, ","), 1):
                    if parameter[0] == "...":
                        self.add_type(f"{name}.{index}+", parameter[3:], not is_input)
                    else:
                        self.add_value(f"{name}.{index}", parameter[1:], not is_input)
                if result:
                    self.add_type(f"{name}.return", result[1:], is_input)
            case [["{", *body]]:
                self.add_members(name, body, is_input)
            case [*base, "&", ["{", *body]]:
                self.add_type(name, base, is_input)
                self.add_members(name, body, is_input)
            case _ if is_input:
                for one in split(tokens, "|"):
                    self.facts.add((name, f"accepts {self.text(name, one)}"))
            case _:
                self.facts.add((name, f"is {self.text(name, tokens)}"))
