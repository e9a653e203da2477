// The live stream of a job. A job that has emitted nothing shows nothing.

import {
  api,
  Button,
  Card,
  download,
  h,
  Notice,
  path,
  plural,
  Text,
  useEffect,
  useMemo,
  useState,
  visible,
} from "../../kit.js";
import { StateBadge } from "./common.js";
import { FollowBadge, follow, POLL_TIMEOUT_MS } from "./follow.js";
import { StreamBuffer } from "./stream-buffer.js";

/** @param {string} url @param {number} tries A manual retry continues a stream that has ended. */
function useStream(url, tries) {
  const buffer = useMemo(() => new StreamBuffer(), [url]);
  const [status, setStatus] = useState(
    /** @type {import("./follow.js").FollowStatus} */ ({ state: "loading" }),
  );
  useEffect(() => {
    const stop = new AbortController();
    const options = { signal: stop.signal, timeoutMs: POLL_TIMEOUT_MS };
    /** @param {number} waitMs */
    async function read(waitMs) {
      const page = await api.get(url, { after: buffer.cursor, wait_ms: waitMs }, options);
      stop.signal.throwIfAborted();
      for (const event of page.events) buffer.apply(event);
      buffer.cursor = page.next;
      return page.ended;
    }
    follow(read, stop.signal, setStatus);
    return () => stop.abort();
  }, [buffer, tries]);
  return { buffer, status };
}

/** @param {import("./stream-buffer.js").Gap} gap */
function gapText({ count, isUncertain }) {
  if (isUncertain) return "Items of an earlier attempt may be missing here";
  return count ? `${plural(count, "item")} missing` : "The stream is full, so items are missing";
}

/** @param {StreamBuffer} buffer */
const wholeText = ({ pieces }) =>
  new Blob(pieces.map(({ text, gap }) => (gap ? `\n[${gapText(gap)}]\n` : text)));

/** @param {{project: string, id: string, tries: number}} props */
export function Stream({ project, id, tries }) {
  const { buffer, status } = useStream(path`/v1/projects/${project}/tasks/${id}/stream`, tries);
  if (!buffer.hasOutput) return null;
  const { pieces, progress, restarts, state } = buffer;
  const shown = buffer.tail();
  /** @param {string} text @param {number} [key] */
  const note = (text, key) => h("div", { key, className: "tasks-log-note" }, text);
  const actions = h(Button, {
    small: true,
    icon: "download",
    label: "Download the stream",
    onClick: () => download(`task-${id}.txt`, wholeText(buffer)),
  });
  return h(
    Card,
    { title: "Stream", description: tries > 1 && "Of the whole job", flush: true, actions },
    h(
      "div",
      {
        className: "tasks-log tasks-stream",
        role: "log",
        "aria-label": "Emitted items",
        "aria-live": "off",
        tabIndex: 0,
      },
      h(
        "div",
        null,
        shown.length < pieces.length && note("Download the stream to see its earlier output"),
        shown.map(({ id: key, text, gap }) => (gap ? note(gapText(gap), key) : visible(text))),
      ),
    ),
    h(
      "div",
      { className: "spread tasks-footer" },
      h(
        "span",
        { role: "status", "aria-label": "State of the stream" },
        state ? h(StateBadge, { state }) : h(FollowBadge, { status }),
      ),
      progress &&
        !state &&
        h(
          "span",
          { className: "small" },
          `${progress.percent ?? 0}% `,
          h(Text, { value: progress.message }),
        ),
      restarts > 0 &&
        h("span", { className: "muted small" }, `Output replaced ${plural(restarts, "time")}`),
    ),
    status.error && h(Notice, { tone: "bad", role: "alert" }, status.error),
  );
}
