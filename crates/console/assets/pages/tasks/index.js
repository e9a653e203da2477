// Tasks: the list, failures by cause, and the page of one task.

import { h } from "../../kit.js";
import { Failures } from "./failures.js";
import { TaskList } from "./list.js";
import { TaskPage } from "./task.js";

/** @param {import("../../kit.js").PageProps} props */
export default function Tasks({ project, segments: [id, tab], query }) {
  if (id === undefined) return h(TaskList, { project, query });
  if (id === "failures") return h(Failures, { project, query });
  return h(TaskPage, { key: `${project}/${id}`, project, id, tab });
}
