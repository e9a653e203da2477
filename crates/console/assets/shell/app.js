// The root component: sign-in, or the navigation around the current page.

import {
  Button,
  Card,
  checkSession,
  Dialogs,
  Empty,
  Forbidden,
  Fragment,
  h,
  href,
  navigate,
  openDialog,
  PageHeader,
  ROOT,
  readSession,
  Skeleton,
  signIn,
  signInState,
  Toasts,
  useConnection,
  useEffect,
  usePoll,
  useRef,
  useRoute,
  useSession,
} from "../kit.js";
import { pause } from "../lib/http.js";
import { preference, setPreference } from "../lib/store.js";
import { Outage } from "./outage.js";
import { Page } from "./pages.js";
import { Home } from "./projects.js";
import { Sidebar } from "./sidebar.js";
import { ReplaceSession, SignIn, signInFailure } from "./signin.js";

/** Notices a revoked token or a lost connection on a page that polls nothing. */
const SESSION_CHECK_MS = 15_000;
const START_RETRY_MS = 2000;

/** Signs in with the token of a link, `/ui/#token=…&project=…`, if the URL has one. */
async function followLink() {
  const fragment = new URLSearchParams(location.hash.slice(1));
  const token = fragment.get("token");
  if (!token) return;
  const project = fragment.get("project");
  const here = location.pathname + location.search;
  const target = project ? href(project) : here;
  // The token leaves the address bar and the history before anything else happens.
  navigate(here, { replace: true });
  // Anyone can make a link to a project of theirs, so it replaces no session unasked.
  const session = await readSession().catch(() => null);
  if (session) {
    signInState.set({ session });
    openDialog((onClose) => h(ReplaceSession, { token, target, onClose }));
    return;
  }
  signInState.set({});
  navigate(target, { replace: true });
  try {
    await signIn(token);
  } catch (error) {
    signInState.set({ session: null, notice: signInFailure(error) });
  }
}

/** Finds out who is signed in. */
export async function start() {
  addEventListener("hashchange", followLink);
  if (location.pathname === `${ROOT}/callback`) await (await import("./sso.js")).complete();
  await followLink();
  while (signInState.get().session === undefined) {
    await checkSession();
    if (signInState.get().session === undefined) await pause(START_RETRY_MS);
  }
}

/** After a navigation, moves the focus to the new content, as loading a document would. @param {string} pathname */
function useNavigationFocus(pathname) {
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  const previous = useRef(pathname);
  useEffect(() => {
    const redirected = previous.current === `${ROOT}/`;
    const moved = previous.current !== pathname;
    previous.current = pathname;
    if (!moved || redirected || document.activeElement?.closest(".tabs")) return;
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [pathname]);
  return main;
}

function Content() {
  const { page, project, segments, query } = useRoute();
  const { project: own, kind, role, can } = useSession();
  useEffect(() => {
    if (!page && own) navigate(href(own.id), { replace: true });
  }, [page, own]);

  /** @param {string} title @param {import("../kit.js").Node} reason */
  const refusal = (title, reason) =>
    h("div", { className: "stack" }, h(PageHeader, { title }), h(Card, null, reason));
  if (!page) return own ? null : h(Home);
  if (page === "cluster" && !can("operator"))
    return refusal("Cluster", h(Forbidden, { needs: "operator" }));
  if (kind === "person" && project && !role) {
    const actions = h(Button, { href: `${ROOT}/` }, "Go to your project");
    return refusal(
      "Another project",
      h(Empty, { icon: "lock", title: "You have no role in this project", actions }),
    );
  }
  if (own && project && project !== own.id) {
    const actions = h(Button, { href: href(own.id) }, "Go to your project");
    return refusal(
      "Another project",
      h(
        Empty,
        { icon: "lock", title: "Your token belongs to a different project", actions },
        "Sign out, and sign in with a token of this project.",
      ),
    );
  }
  return h(Page, { key: `${page}/${project}`, id: page, project, segments, query });
}

function Shell() {
  const route = useRoute();
  const session = useSession();
  const { state } = useConnection();
  const main = useNavigationFocus(route.pathname);
  usePoll(checkSession, [], { everyMs: SESSION_CHECK_MS });
  useEffect(() => {
    if (route.project && !session.project) setPreference("project", route.project);
  }, [route.project]);

  const project =
    session.project?.id ?? (route.project || (route.page && preference("project")) || "");
  // A node reports the cluster's status without a quorum, and that is when it is needed.
  const hidden = state === "offline" || (state === "no-quorum" && route.page !== "cluster");
  /** @param {Event} event */
  const skip = (event) => {
    event.preventDefault();
    main.current?.focus();
  };
  return h(
    "div",
    { className: "shell" },
    h("a", { className: "skip-link", href: "#main", onClick: skip }, "Skip to content"),
    h(Sidebar, { project }),
    h(
      "main",
      { id: "main", ref: main, tabIndex: -1 },
      h(Outage, { pageHidden: hidden, operator: session.can("operator") }),
      h("div", { hidden }, h(Content)),
    ),
    h(Dialogs),
  );
}

export function App() {
  const { session, notice } = signInState.use();
  const { state } = useConnection();
  if (session === null) return h(SignIn, { notice });
  if (session) return h(Fragment, null, h(Shell), h(Toasts));
  return h(
    "main",
    { className: "sign-in" },
    state === "ok" ? h(Skeleton) : h(Outage, { pageHidden: true, operator: false }),
  );
}
