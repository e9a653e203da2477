// The Queues page: the list of a project's queues, or one queue.

import { h } from "../../kit.js";
import { QueueList } from "./list.js";
import { QueuePage } from "./queue.js";

/** @param {import("../../kit.js").PageProps} props */
export default function Queues({ project, segments, query }) {
  const [name, tab = "messages", id] = segments;
  if (name === undefined) return h(QueueList, { project, query });
  return h(QueuePage, { key: name, project, name, tab, id });
}
