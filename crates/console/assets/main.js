// Entry point of the console.

import { interceptLinks } from "./lib/router.js";
import { App, start } from "./shell/app.js";
import { createRoot, h } from "./vendor/react.js";

interceptLinks();
start();
createRoot(/** @type {HTMLElement} */ (document.getElementById("root"))).render(h(App));
