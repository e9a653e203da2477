// Measurements of rendered elements.

import { useLayoutEffect, useState } from "../vendor/react.js";

/** Returns a `ref` for an element, its width, and whether its content is wider than that. */
export function useWidth() {
  const [element, ref] = useState(/** @type {HTMLElement | null} */ (null));
  const [width, setWidth] = useState(0);
  const [overflows, setOverflows] = useState(false);
  useLayoutEffect(() => {
    if (!element) return;
    const measure = () => {
      setWidth(element.clientWidth);
      setOverflows(element.scrollWidth > element.clientWidth);
    };
    const observer = new ResizeObserver(measure);
    for (const target of [element, ...element.children]) observer.observe(target);
    measure();
    return () => observer.disconnect();
  }, [element]);
  return { ref, width, overflows };
}
