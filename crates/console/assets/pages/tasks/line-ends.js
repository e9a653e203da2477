// A browser turns every line end in a textarea into LF. This module puts the original ones back.

/**
 * Returns `edited` with the line ends of `original`. A line that is still there keeps its own;
 * a new or changed one gets that of the line at its place, or else the most frequent one.
 * @param {string} original
 * @param {string} edited As a textarea returns it.
 */
export function restoreLineEnds(original, edited) {
  if (!original.includes("\r")) return edited;
  const before = original.split(/\r\n|\r|\n/);
  const ends = original.match(/\r\n|\r|\n/g) ?? [];
  const after = edited.split(/\r\n|\r|\n/);
  /** The line ends that follow each text, in order. @type {Map<string, string[]>} */
  const unused = new Map();
  for (const [index, end] of [...ends.entries()].reverse()) {
    const line = before[index] ?? "";
    if (!unused.get(line)?.push(end)) unused.set(line, [end]);
  }
  const usual = ends.filter((end) => end === "\r\n").length * 2 >= ends.length ? "\r\n" : "\n";
  const inPlace = before.length === after.length;
  return after
    .map((line, index) => {
      if (index === after.length - 1) return line;
      return line + ((inPlace ? ends[index] : unused.get(line)?.pop()) ?? usual);
    })
    .join("");
}

/**
 * Whether the user left a one-line input as it was. Such an input drops the line ends of its value.
 * @param {string} original
 * @param {string} edited
 */
export function isSameLine(original, edited) {
  return original.replace(/[\r\n]/g, "") === edited.replace(/[\r\n]/g, "");
}
