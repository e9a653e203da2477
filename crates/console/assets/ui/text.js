// Users' text and bytes on a page. Whatever they hold, they stay text and keep the layout.

import { download } from "../lib/files.js";
import { formatBytes } from "../lib/format.js";
import { useRoute } from "../lib/router.js";
import { commandLine, fromBase64, hexDump, prettyJson, truncate, visible } from "../lib/text.js";
import { h, useEffect, useMemo, useState } from "../vendor/react.js";
import { Button, classes, Segmented } from "./basics.js";
import { toast } from "./toast.js";

/** How much of a body is shown at first, and after "Show all", in characters or bytes. */
const TEXT_LIMITS = [4096, 2 ** 20];
const HEX_LIMITS = [512, 2 ** 16];
const JSON_LENGTH_MAX = 2 ** 18;

/** @param {{value?: string | number | null, max?: number, mono?: boolean}} props */
export function Text({ value, max = 200, mono }) {
  const text = String(value ?? "");
  const shown = text.length > max ? `${truncate(text, max)}…` : text;
  return h("bdi", { className: classes("text", mono && "mono") }, visible(shown, { lines: false }));
}

/** @param {string} text @param {Element} near An element outside any inert part of the page. */
async function copy(text, near) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Pages served without TLS have no Clipboard API.
  const area = Object.assign(document.createElement("textarea"), {
    value: text,
    className: "sr-only",
  });
  near.after(area);
  area.select();
  const copied = document.execCommand("copy");
  area.remove();
  if (near instanceof HTMLElement) near.focus();
  if (!copied) throw new Error("copy refused");
}

/** @param {{text: string, label?: string}} props */
export function CopyButton({ text, label = "Copy" }) {
  const [copied, setCopied] = useState(false);
  useEffect(() => {
    if (!copied) return;
    const timer = setTimeout(() => setCopied(false), 2000);
    return () => clearTimeout(timer);
  }, [copied]);
  return h(Button, {
    kind: "ghost",
    small: true,
    icon: copied ? "check" : "copy",
    label: copied ? "Copied" : label,
    onClick: (event) =>
      copy(text, event.currentTarget).then(
        () => setCopied(true),
        () =>
          toast("The browser refused access to the clipboard. Select the text to copy it.", "bad"),
      ),
  });
}

/** @param {{command: import("../lib/text.js").CliCommand}} props */
export function Command({ command }) {
  const line = commandLine(command, useRoute().project);
  return h(
    "div",
    { className: "command" },
    // A line breaks between words, and not at the hyphens of a flag.
    h(
      "code",
      null,
      ...visible(line)
        .split(/(\s+)/)
        .map((part, index) => (index % 2 ? part : h("span", null, part))),
    ),
    h(CopyButton, { text: line, label: "Copy command" }),
  );
}

/** @param {{text?: string | null, base64?: string | null, label?: string, filename?: string}} props */
export function Body({ text, base64, label = "Body", filename = "body" }) {
  const [expanded, setExpanded] = useState(false);
  const [view, setView] = useState("json");
  const source = text ?? "";
  const bytes = useMemo(
    () => (base64 ? fromBase64(base64) : new TextEncoder().encode(source)),
    [source, base64],
  );
  const json = useMemo(
    () => (source.length <= JSON_LENGTH_MAX ? prettyJson(source) : undefined),
    [source],
  );
  const content = view === "json" && json ? json : source;
  const limits = base64 ? HEX_LIMITS : TEXT_LIMITS;
  const limit = limits[Number(expanded)];
  const length = base64 ? bytes.length : content.length;
  const shown = useMemo(
    () => (base64 ? hexDump(bytes.subarray(0, limit)) : visible(truncate(content, limit))),
    [base64, bytes, content, limit],
  );
  if (bytes.length === 0) return h("div", { className: "muted" }, "Empty");

  const kind = base64 ? "Binary" : json ? "JSON" : "Text";
  const views = [
    { value: "json", label: "Formatted" },
    { value: "raw", label: "Raw" },
  ];
  return h(
    "div",
    { className: "body" },
    h(
      "div",
      { className: "body-bar spread" },
      h(
        "span",
        { className: "muted small" },
        `${kind} · ${formatBytes(bytes.length)}`,
        length > limit && " · truncated",
      ),
      h(
        "div",
        { className: "row" },
        json &&
          h(Segmented, {
            label: `View of ${label}`,
            value: view,
            options: views,
            onChange: setView,
          }),
        length > limits[0] &&
          h(
            Button,
            { small: true, onClick: () => setExpanded(!expanded) },
            expanded ? "Show less" : length > limits[1] ? "Show more" : "Show all",
          ),
        !base64 && h(CopyButton, { text: source, label: `Copy ${label}` }),
        h(Button, {
          kind: "ghost",
          small: true,
          icon: "download",
          label: `Download ${label}`,
          onClick: () => download(filename, bytes),
        }),
      ),
    ),
    h(
      "pre",
      { className: base64 ? "hex" : undefined, tabIndex: 0, role: "group", "aria-label": label },
      shown,
      length > limit && "…",
    ),
  );
}
