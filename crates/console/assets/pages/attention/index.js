// The target of a notification's link. It leads to the view of an attention item, so that only the
// console needs to know which view that is.

import { navigate, useEffect, useSession } from "../../kit.js";
import { itemHref } from "./kinds.js";

/** @param {import("../../kit.js").PageProps} props */
export default function AttentionLink({ project, query: { kind, subject } }) {
  const url = itemHref(project, { kind, subject }, useSession().can("operator"));
  useEffect(() => navigate(url, { replace: true }), [url]);
  return null;
}
