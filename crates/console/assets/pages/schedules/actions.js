// The buttons of a schedule's page.

import {
  act,
  api,
  Button,
  Confirm,
  h,
  href,
  navigate,
  openDialog,
  path,
  plural,
  toast,
  useSession,
} from "../../kit.js";
import { managesAndStarts } from "../tasks/common.js";
import { isLive, nameOf } from "./common.js";
import { ScheduleDialog } from "./form.js";

/** @param {import("./common.js").ScheduleProps} props */
export function Actions({ project, schedule }) {
  const session = useSession();
  if (!isLive(schedule)) return null;
  const { id, state, task, queued } = schedule;
  const name = nameOf(schedule);
  const paused = state === "paused";
  /** @param {string} verb @param {string | true} key */
  const send = (verb, key) =>
    api.post(path`/v1/projects/${project}/schedules/${id}/${verb}`, {}, { key });

  const toggle = () =>
    act(() => send(paused ? "resume" : "pause", true), `${paused ? "Resumed" : "Paused"} ${name}`);
  const edit = () => openDialog((onClose) => h(ScheduleDialog, { project, schedule, onClose }));
  const run = () =>
    openDialog((onClose) =>
      h(
        Confirm,
        {
          title: `Run ${name} now?`,
          confirm: "Run 1 task",
          onClose,
          onConfirm: async (key) => navigate(href(project, "tasks", [(await send("run", key)).id])),
        },
        "The planned runs stay as they are. This one does not count towards the run limit.",
      ),
    );
  const cancel = () =>
    openDialog((onClose) =>
      h(
        Confirm,
        {
          title: `Cancel ${name}?`,
          confirm: "Cancel schedule",
          danger: true,
          onClose,
          onConfirm: (key) => send("cancel", key).then(() => toast(`Cancelled ${name}`)),
        },
        `It ends after ${plural(schedule.runs, "run")} and cannot be resumed. `,
        queued > 0 && `${plural(queued, "queued run")} will not start. `,
        "Its existing tasks continue.",
      ),
    );
  const manages = session.can("member", "manage-functions", task.code);
  const starts = managesAndStarts(session, task.code);
  return [
    manages && h(Button, { key: "cancel", kind: "danger", onClick: cancel }, "Cancel schedule"),
    (paused ? starts : manages) &&
      h(
        Button,
        { key: "pause", icon: paused ? "play" : "pause", onClick: toggle },
        paused ? "Resume" : "Pause",
      ),
    starts && h(Button, { key: "edit", icon: "edit", onClick: edit }, "Edit"),
    starts && h(Button, { key: "run", kind: "primary", icon: "play", onClick: run }, "Run now"),
  ];
}
