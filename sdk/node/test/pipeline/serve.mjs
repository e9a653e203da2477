import { serve } from "bessemer";
import * as tasks from "./tasks.mjs";

await serve(Object.values(tasks));
