// Tasks that wait on older revisions, and moving them to the newest.

import {
  api,
  Button,
  Confirm,
  Field,
  h,
  Notice,
  openDialog,
  path,
  plural,
  Text,
  toast,
  useSession,
} from "../../kit.js";
import { managesAndStarts } from "../tasks/common.js";

/** @typedef {import("./settings.js").Code} Code */

export const MOVE_KEEPS = "They keep their ids, due times, pools, keys and groups.";

/** @param {string} project @param {string} code @returns {Promise<number>} How many were moved. */
async function moveWaiting(project, code) {
  const url = path`/v1/projects/${project}/codes/${code}/move-waiting`;
  return (await api.post(url, {}, { key: true })).moved ?? 0;
}

/** @param {Code[]} codes */
const countOlder = (codes) =>
  codes.reduce((sum, code) => sum + (code.waiting_on_older_revisions ?? 0), 0);

/** @param {{project: string, codes: Code[], onClose: () => void}} props */
function MoveDialog({ project, codes, onClose }) {
  async function onConfirm() {
    let moved = 0;
    for (const { name } of codes) moved += await moveWaiting(project, name);
    toast(`Moved ${plural(moved, "task")}`);
  }
  return h(
    Confirm,
    {
      title: "Move waiting tasks?",
      confirm: `Move ${plural(countOlder(codes), "task")}`,
      onConfirm,
      onClose,
    },
    "They will run the newest revision of ",
    h("strong", null, h(Text, { value: codes.map(({ name }) => name).join(", ") })),
    `, which must accept their payloads. ${MOVE_KEEPS}`,
  );
}

/** @param {{project: string, codes: Code[]}} props */
export function OlderRevisions({ project, codes }) {
  const session = useSession();
  const count = countOlder(codes);
  if (count === 0) return null;
  const movable = codes.filter(
    (code) => code.waiting_on_older_revisions && managesAndStarts(session, code.name),
  );
  const onClick = () =>
    openDialog((onClose) => h(MoveDialog, { project, codes: movable, onClose }));
  return h(
    Notice,
    {
      tone: "warn",
      title: plural(count, "task waits on an older revision", "tasks wait on older revisions"),
      actions: movable.length > 0 && h(Button, { onClick }, "Move to newest"),
    },
    "Unless it is moved, a task runs the revision that it was submitted to, and so do its retries.",
  );
}

/** The field `move_waiting` of a form that creates a revision. @param {{code: Code}} props */
export function MoveField({ code: { name, waiting } }) {
  if (!managesAndStarts(useSession(), name) || waiting === 0) return null;
  return h(Field, {
    name: "move_waiting",
    type: "checkbox",
    label: `Move ${plural(waiting, "waiting task")} to the new revision`,
    hint: MOVE_KEEPS,
  });
}
