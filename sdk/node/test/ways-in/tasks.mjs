// The jobs that submit other jobs. cluster.test.mjs runs them.

import { current, remote, task } from "bessemer";
import { outbox, transaction } from "../outbox/app.mjs";

export const waiter = task(
  "waiter",
  { allow: ["invoke:*", "reference:*"] },
  (code, options, mark) =>
    current().waitTasks("children", [remote(code).options(options).prepare(mark)]),
);

/** Returns the id of the job that it has written to the outbox. */
export const writer = task("writer", async (code) => {
  const handle = await transaction((db) => outbox.submit(db, remote(code).prepare()));
  return (await handle.sent()).id;
});
