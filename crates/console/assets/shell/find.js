// The search box of every page. `/` moves the focus to it.

import { h, href, Icon, navigate, useEffect, useRef, useRoute, useState } from "../kit.js";
import { createStore } from "../lib/store.js";

/** Counts submissions, so that the same text can be searched for again. */
export const submissions = createStore(0);

/** @param {{project: string}} props */
export function Find({ project }) {
  const { page, query } = useRoute();
  const applied = (page === "search" && query.q) || "";
  const [text, setText] = useState(applied);
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  useEffect(() => setText(applied), [applied]);
  useEffect(() => {
    /** @param {KeyboardEvent} event */
    const onKey = (event) => {
      if (event.key !== "/" || event.ctrlKey || event.metaKey || event.defaultPrevented) return;
      if (document.activeElement?.closest("input, textarea, select, dialog")) return;
      event.preventDefault();
      input.current?.focus();
      input.current?.select();
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  /** @param {Event} event */
  const onSubmit = (event) => {
    event.preventDefault();
    submissions.set(submissions.get() + 1);
    navigate(href(project, "search", [], { q: text.trim() }));
  };
  return h(
    "form",
    { className: "search", role: "search", onSubmit },
    h(Icon, { name: "search" }),
    h("input", {
      ref: input,
      type: "text",
      "aria-label": "Find anything",
      "aria-keyshortcuts": "/",
      placeholder: "Find an id or text",
      enterKeyHint: "search",
      value: text,
      spellCheck: false,
      autoCapitalize: "none",
      onChange: (event) => setText(event.target.value),
    }),
  );
}
