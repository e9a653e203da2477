// The set of mounted polls, so that a change or a recovery can reload all of them.

/** @type {Set<() => Promise<void>>} */
export const reloaders = new Set();

/** Reloads everything on the page. Resolves when each load has succeeded or failed. */
export async function refresh() {
  await Promise.all([...reloaders].map((reload) => reload()));
}
