// Code packages: the list, and the page of one.

import { h } from "../../kit.js";
import { CodePage } from "./code.js";
import { CodeList } from "./list.js";

/** @param {import("../../kit.js").PageProps} props */
export default function Codes({ project, segments: [name, tab], query }) {
  if (name === undefined) return h(CodeList, { project, query });
  return h(CodePage, { key: `${project}/${name}`, project, name, tab, query });
}
