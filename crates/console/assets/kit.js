// Everything that a page needs. README.md in this crate describes it.

export * from "./lib/api.js";
export * from "./lib/connection.js";
export * from "./lib/files.js";
export * from "./lib/format.js";
export * from "./lib/poll.js";
export * from "./lib/router.js";
export * from "./lib/session.js";
export * from "./lib/text.js";
export * from "./ui/basics.js";
export * from "./ui/chart.js";
export * from "./ui/dialog.js";
export * from "./ui/field.js";
export * from "./ui/icons.js";
export * from "./ui/layout.js";
export * from "./ui/states.js";
export * from "./ui/table.js";
export * from "./ui/text.js";
export * from "./ui/toast.js";
export * from "./vendor/react.js";

/**
 * @typedef {object} PageProps
 * @property {string} project Id of the project; empty on the Cluster page.
 * @property {string[]} segments The decoded path below the page.
 * @property {Record<string, string>} query
 */
