// Prints the public declarations and their comments as JSON, for sdk/reference/node_page.py.
// This file is not shipped. Usage: node reference.js TYPESCRIPT_PACKAGE_DIRECTORY

const { readFileSync } = require("node:fs");
const { join } = require("node:path");

const ts = require(process.argv[2]);

/**
 * What this script uses of a node of TypeScript's syntax tree.
 * @typedef {object} Syntax
 * @property {number} kind
 * @property {number} pos Where it starts, including the comments before it.
 * @property {number} end
 * @property {Syntax} [name]
 * @property {Syntax[] & { pos: number }} [members]
 * @property {{ declarations: Syntax[] }} [declarationList]
 * @property {{ comment?: unknown }[]} [jsDoc]
 * @property {() => number} getStart Where it starts, after those comments.
 * @property {() => string} getText
 */

const KINDS = new Map([
  [ts.SyntaxKind.FunctionDeclaration, "Function"],
  [ts.SyntaxKind.ClassDeclaration, "Class"],
  [ts.SyntaxKind.InterfaceDeclaration, "Interface"],
  [ts.SyntaxKind.TypeAliasDeclaration, "Type"],
  [ts.SyntaxKind.VariableStatement, "Constant"],
]);

/** @param {Syntax} node @returns {string} */
function comment(node) {
  return ts.getTextOfJSDocComment(node.jsDoc?.at(-1)?.comment) ?? "";
}

/** Returns a file's exports, each with its `// Section:` line, if any. @param {string} file */
function exportsOf(file) {
  const text = readFileSync(join(__dirname, "lib", file), "utf8");
  /** @type {Syntax[]} */
  const statements = ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true).statements;
  const isExported = (/** @type {Syntax} */ node) => node.getText().startsWith("export ");
  return statements
    .filter((node) => KINDS.has(node.kind) && isExported(node))
    .map((node) => ({
      section: /^\/\/ Section: (.+)$/m.exec(text.slice(node.pos, node.getStart()))?.[1] ?? "",
      kind: KINDS.get(node.kind),
      name: (node.declarationList?.declarations[0] ?? node).name?.getText(),
      // Without the members, and the brace that opens them.
      signature: text.slice(node.getStart(), node.members ? node.members.pos - 1 : node.end),
      comment: comment(node),
      members: (node.members ?? []).map((member) => ({
        name: member.name?.getText() ?? "",
        signature: member.getText(),
        comment: comment(member),
      })),
    }));
}

const FILES = ["api.d.ts", "task-settings.d.ts", "submit-options.d.ts"];
console.log(JSON.stringify(FILES.flatMap(exportsOf)));
