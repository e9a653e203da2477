// Applications: the list, and the page of one.

import { h } from "../../kit.js";
import { ApplicationPage } from "./application.js";
import { ApplicationList } from "./list.js";

/** @param {import("../../kit.js").PageProps} props */
export default function Applications({ project, segments: [name, tab] }) {
  if (name === undefined) return h(ApplicationList, { project });
  return h(ApplicationPage, { key: name, project, name, tab });
}
