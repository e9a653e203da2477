// A Node application, whose `fetch` ignores every proxy variable.

import { task } from "bessemer";

export const source = task("source", async () => (await fetch("https://api.partner.test/")).text());
