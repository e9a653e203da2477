// Hooks in another module than their function. It exports nothing.

import { ingest } from "./tasks.mjs";

const report = ({ state, errorType, superseded }, id, at) => [
  state,
  errorType,
  superseded,
  id,
  at instanceof Date,
];

ingest.onFailure(report);
ingest.onCancel({ retries: 1 }, report);
