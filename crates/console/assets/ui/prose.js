// Sentences from the API, such as warnings and hints.

import { visible } from "../lib/text.js";
import { h } from "../vendor/react.js";

/** Shows what is between backticks as code. @param {{text: string}} props */
export function Prose({ text }) {
  const parts = visible(text.charAt(0).toUpperCase() + text.slice(1)).split("`");
  return h("span", null, ...parts.map((part, index) => (index % 2 ? h("code", null, part) : part)));
}
