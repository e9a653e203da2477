// State that lives outside components.

import { useSyncExternalStore } from "../vendor/react.js";

/**
 * A value with a hook, `use`, that renders its component again after each `set`.
 * @template T
 * @param {T} value
 */
export function createStore(value) {
  /** @type {Set<() => void>} */
  const listeners = new Set();
  const get = () => value;
  /** @param {() => void} listener */
  const subscribe = (listener) => {
    listeners.add(listener);
    return () => void listeners.delete(listener);
  };
  /** @param {T} next */
  const set = (next) => {
    value = next;
    for (const listener of listeners) listener();
  };
  return { get, set, use: () => useSyncExternalStore(subscribe, get) };
}

/**
 * Reads a preference of this browser. Without storage there are none.
 * @param {string} name
 */
export function preference(name) {
  try {
    return localStorage.getItem(`bessemer.${name}`);
  } catch {
    return null;
  }
}

/** @param {string} name @param {string} value */
export function setPreference(name, value) {
  try {
    localStorage.setItem(`bessemer.${name}`, value);
  } catch {
    // Storage is disabled or full. The choice lasts until the next load.
  }
}
