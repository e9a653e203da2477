// Downloads that are made in the browser.

/** @param {string} filename @param {Blob | string | Uint8Array} content */
export function download(filename, content) {
  // With this type the browser never renders the content, even if the URL is opened.
  const blob = new Blob([/** @type {BlobPart} */ (content)], { type: "application/octet-stream" });
  const link = document.createElement("a");
  link.href = URL.createObjectURL(blob);
  link.download = filename;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/**
 * Text is quoted, and gets a leading `'` if a spreadsheet could read it as a formula. So does text
 * after a `;`, tab or line break, where an import with another separator would start a cell.
 * @param {unknown} value
 */
function csvCell(value) {
  if (typeof value === "number") return String(value);
  const text = String(value ?? "")
    .replace(/(?<=^|[;\t\r\n])(?=[\s"\p{Cc}\p{Cf}]*[=+\-@＝＋－＠])/gu, "'")
    .replace(/^[\t\r\n]/, "'$&");
  return `"${text.replaceAll('"', '""')}"`;
}

/** RFC 4180 text. @param {unknown[][]} rows */
export const toCsv = (rows) => rows.map((row) => `${row.map(csvCell).join(",")}\r\n`).join("");

/** @param {string} filename @param {string[]} header @param {unknown[][]} rows */
export function downloadCsv(filename, header, rows) {
  // Excel needs the byte order mark to read UTF-8.
  download(filename, `\ufeff${toCsv([header, ...rows])}`);
}
