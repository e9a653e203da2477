// The live log of a task. The whole log is searched, and a window of its rows is in the document.

import {
  Button,
  Card,
  classes,
  download,
  formatCount,
  h,
  Notice,
  path,
  plural,
  SearchBox,
  useEffect,
  useLayoutEffect,
  useMemo,
  useQuery,
  useRef,
  useState,
} from "../../kit.js";
import { FollowBadge } from "./follow.js";
import { LogBuffer, searchRows } from "./log-buffer.js";
import { followLog } from "./log-follow.js";
import { fitting, LogRow } from "./log-rows.js";

const SEARCH_CHARS_MAX = 500;

/**
 * @typedef {import("./log-buffer.js").Row} Row
 * @typedef {import("./follow.js").FollowStatus} LogStatus
 *
 * @typedef {object} Position Where the window is, unless it follows the end of the log.
 * @property {number} first Id of its first row.
 * @property {number} [reveal] Id of a row to scroll to.
 */

/** @param {string} url @param {() => unknown} onEnd */
function useLog(url, onEnd) {
  const buffer = useMemo(() => new LogBuffer(), [url]);
  const [status, setStatus] = useState(/** @type {LogStatus} */ ({ state: "loading" }));
  useEffect(() => {
    const stop = new AbortController();
    followLog(url, buffer, stop.signal, setStatus);
    return () => stop.abort();
  }, [buffer]);
  useEffect(() => {
    if (status.state === "ended") onEnd();
  }, [status.state]);
  return { buffer, status };
}

/** A position with the row `id` in the middle of the window. @param {Row[]} rows @param {number} id @returns {Position} */
function around(rows, id) {
  return { first: id - fitting(rows, id - rows[0].id - 1, -1, 0.5), reveal: id };
}

/** @param {{matches: Row[], index: number, onStep: (step: number) => void}} props */
function Matches({ matches, index, onStep }) {
  const disabled = matches.length === 0;
  const text = disabled
    ? "No matches"
    : `${formatCount(index + 1)} of ${formatCount(matches.length)}`;
  const common = { kind: "ghost", small: true, disabled };
  return h(
    "div",
    { className: "row tasks-log-matches" },
    h("span", { className: "muted small num", role: "status" }, text),
    h(Button, { ...common, icon: "up", label: "Previous match", onClick: () => onStep(-1) }),
    h(Button, { ...common, icon: "down", label: "Next match", onClick: () => onStep(1) }),
  );
}

/** @param {{project: string, id: string, onEnd: () => unknown}} props */
export function Log({ project, id, onEnd }) {
  const { buffer, status } = useLog(path`/v1/projects/${project}/tasks/${id}/log`, onEnd);
  const { rows } = buffer;
  const search = (useQuery().q ?? "").slice(0, SEARCH_CHARS_MAX);
  const [wrap, setWrap] = useState(true);
  const [position, setPosition] = useState(/** @type {Position | null} */ (null));
  const [currentId, setCurrentId] = useState(-1);
  const view = useRef(/** @type {HTMLElement | null} */ (null));
  const lastScrollTop = useRef(0);

  const start = position
    ? Math.max(position.first - (rows[0]?.id ?? 0), 0)
    : rows.length - fitting(rows, rows.length - 1, -1);
  const shown = rows.slice(start, start + fitting(rows, start, 1));
  const later = rows.length - start - shown.length;
  const matches = useMemo(() => (search ? searchRows(rows, search) : []), [search, status]);
  const index = matches.findIndex((row) => row.id === currentId);

  /** @param {Row | undefined} row */
  function select(row) {
    setCurrentId(row?.id ?? -1);
    if (row) setPosition(around(rows, row.id));
  }
  /** @param {number} by */
  const step = (by) => select(matches.at((Math.max(index, 0) + by) % matches.length));
  const hold = () => setPosition({ first: shown[0]?.id ?? 0 });

  useEffect(() => select(matches[0]), [search, matches.length > 0]);
  useLayoutEffect(() => {
    const element = view.current;
    if (!element || position) return;
    element.scrollTop = element.scrollHeight;
    lastScrollTop.current = element.scrollTop;
  });
  useLayoutEffect(() => {
    const element = view.current;
    const row = element?.querySelector(`[data-row="${position?.reveal}"]`);
    if (!element || !row) return;
    const target = (row.querySelector("mark") ?? row).getBoundingClientRect();
    const frame = element.getBoundingClientRect();
    const left = target.left - frame.left - frame.width / 2;
    element.scrollBy(left, target.top - frame.top - frame.height / 2);
  }, [position]);

  /** Scrolling up stops following. @param {{currentTarget: HTMLElement}} event */
  function onScroll({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) {
    const atEnd = scrollHeight - scrollTop - clientHeight < 4;
    if (!position && !atEnd && scrollTop < lastScrollTop.current) hold();
    lastScrollTop.current = scrollTop;
  }
  /** @param {KeyboardEvent} event */
  function onKeyDown({ key, shiftKey, target }) {
    if (key === "Enter" && target instanceof HTMLInputElement) step(shiftKey ? -1 : 1);
  }
  /** @param {string} text @param {Row} edge */
  const more = (text, edge) =>
    h(
      "div",
      { className: "tasks-log-more" },
      h(Button, { small: true, onClick: () => setPosition(around(rows, edge.id)) }, text),
    );
  const nothing = status.state === "ended" ? "The task wrote no output." : "No output yet.";

  return h(
    Card,
    { flush: true },
    h(
      "div",
      { className: "toolbar tasks-log-bar", onKeyDown },
      h(SearchBox, { label: "Search the log", param: "q" }),
      search && h(Matches, { matches, index, onStep: step }),
      h(
        "div",
        { className: "row tasks-log-controls" },
        h(
          Button,
          { small: true, pressed: !position, onClick: position ? () => setPosition(null) : hold },
          "Follow",
        ),
        h(Button, { small: true, pressed: wrap, onClick: () => setWrap(!wrap) }, "Wrap"),
        h(Button, {
          small: true,
          icon: "download",
          label: "Download the log",
          disabled: rows.length === 0,
          onClick: () => download(`task-${id}.log`, new Blob(buffer.pieces)),
        }),
      ),
    ),
    h(
      "div",
      {
        ref: view,
        className: classes("tasks-log", wrap && "tasks-log-wrap"),
        role: "log",
        "aria-label": "Output",
        "aria-live": "off",
        tabIndex: 0,
        onScroll,
      },
      start > 0 && more("Show earlier output", shown[0]),
      start === 0 &&
        buffer.trimmed &&
        h("div", { className: "tasks-log-note" }, "Earlier output is no longer held by this page"),
      shown.map((row, at) => {
        const next = rows[start + at + 1];
        const overlap = search && next?.continued ? next.text.slice(0, search.length - 1) : "";
        const current = row.id === currentId;
        return h(LogRow, { key: row.id, row, text: row.text, search, overlap, current });
      }),
      later > 0 && more("Show later output", shown[shown.length - 1]),
      rows.length === 0 &&
        status.state !== "loading" &&
        h("p", { className: "tasks-log-more muted" }, nothing),
    ),
    h(
      "div",
      { className: "spread tasks-footer" },
      h("span", { role: "status" }, h(FollowBadge, { status })),
      h("span", { className: "muted small num" }, plural(buffer.lines, "line")),
    ),
    status.error && h(Notice, { tone: "bad", role: "alert" }, status.error),
  );
}
