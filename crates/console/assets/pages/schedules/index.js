// Schedules: the list, and the page of one.

import { h } from "../../kit.js";
import { ScheduleList } from "./list.js";
import { SchedulePage } from "./schedule.js";

/** @param {import("../../kit.js").PageProps} props */
export default function Schedules({ project, segments: [id], query }) {
  if (id === undefined) return h(ScheduleList, { project, query });
  return h(SchedulePage, { key: `${project}/${id}`, project, id });
}
