// The program for tests/operations/sdk_support.py.

import { remote } from "bessemer";

const numbers = Array(1000).keys();

async function submit() {
  for (const number of numbers)
    console.log(`${number} ${(await remote("record").submit(number)).id}`);
}

await Promise.all(Array.from({ length: 16 }, submit));
