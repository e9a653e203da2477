import { serve } from "bessemer";
import * as tasks from "./tasks.mjs";
import "./hooks.mjs";

await serve(tasks);
