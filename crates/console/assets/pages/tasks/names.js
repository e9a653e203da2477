// Readable names for groups and members, which the SDKs name by a digest of their content.

/** Whether an SDK derived this member name. @param {string} name */
export const isDerived = (name) => /^([0-9a-f]{8}){3,4}-\d+$/.test(name);

/** Abbreviates a derived group name to the start of its digest. @param {string} name */
export const shortName = (name) =>
  name.replace(/^(?:[0-9a-f]+-)?([0-9a-f]{8})[0-9a-f]{16,24}(?=$|-)/, "$1…");

/** A function with its arguments, if they are known. @param {string} code @param {string} [args] */
export const callText = (code, args) => (args === undefined ? code : `${code}(${args})`);
