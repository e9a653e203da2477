// The terminal escape sequences that occur in logs.

export const ESC = "\x1b";
export const BELL = "\x07";
/**
 * A pattern for CSI (with its parameters and final character as groups), OSC (titles, hyperlinks),
 * and short sequences such as a character set selection.
 */
export const ESCAPE = `${ESC}(?:\\[([0-?]*)[ -/]*([@-~])|\\][^${BELL}${ESC}\\n]*(?:${BELL}|${ESC}\\\\)|[()][0-~]|[78=>cM])`;

/** @param {string} text */
export const stripEscapes = (text) => text.replace(new RegExp(ESCAPE, "g"), "");
