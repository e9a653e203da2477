// Checks that arguments fit their function, at the submit and before the call.
// Invariant: arguments that `fitsAtSubmit` has accepted are also accepted by `fitAtCall` of the
// same function, so a checked task that does not fit was submitted for another release.

const { unfit } = require("./errors.js");
const { decodeArguments } = require("./json.js");

/** @import * as api from "./api.js" */
/** @import { Definition } from "./definitions.js" */

const ISSUES_SHOWN_MAX = 3;

/** @type {import("./options.js").Kind} */
const SCHEMAS = [
  "an array with a Standard Schema, such as one of Zod or Valibot, for each parameter",
  (value) =>
    Array.isArray(value) &&
    value.every((one) => typeof one?.["~standard"]?.validate === "function"),
];

/** @type {(count: number, noun: string) => string} */
const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** @type {(definition: Definition, index: number) => string} */
const parameterName = ({ parameters, settings }, index) =>
  settings.batch ? "item" : (parameters[index] ?? `arguments[${index}]`);

/** @type {(root: string, issues: readonly api.SchemaIssue[]) => string} */
function describeIssues(root, issues) {
  const shown = issues.slice(0, ISSUES_SHOWN_MAX).map(({ message, path = [] }) => {
    const keys = path.map((part) => String(typeof part === "object" ? part.key : part));
    return `${[root, ...keys].join(".")}: ${message}`;
  });
  const more = issues.length - shown.length;
  return [...shown, ...(more > 0 ? [`and ${more} more`] : [])].join("; ");
}

/**
 * Returns the outputs of the function's schemas, or throws a `TypeError`.
 * @type {(definition: Definition, args: unknown[]) => unknown[]}
 */
function convert(definition, args) {
  const { name, schemas } = definition;
  if (!schemas) return args;
  if (args.length > schemas.length) {
    throw new TypeError(
      `${name} takes at most ${counted(schemas.length, "argument")}, but got ${args.length}.`,
    );
  }
  return schemas.map((schema, index) => {
    const outcome = schema["~standard"].validate(args[index]);
    if ("then" in outcome) {
      outcome.then(undefined, () => {});
      throw new TypeError(
        `The schema of argument ${index + 1} of ${name} is asynchronous. Move that check into ` +
          "the function.",
      );
    }
    if (!outcome.issues) return outcome.value;
    const issues = describeIssues(parameterName(definition, index), outcome.issues);
    throw new TypeError(`Argument ${index + 1} of ${name} does not fit its schema: ${issues}`);
  });
}

/**
 * Throws a `TypeError` if a schema refuses the arguments, as the function would get them. Returns
 * false if they leave a parameter out, which TypeScript's `text?: string` allows.
 * @param {Definition} definition @param {string} payload @param {number} count Of the arguments.
 */
function fitsAtSubmit(definition, payload, count) {
  if (definition.schemas) convert(definition, decodeArguments(JSON.parse(payload), true));
  return Boolean(definition.schemas) || count >= definition.run.length;
}

/**
 * Returns the arguments for the call, or throws an error with the cause `unfit`.
 * @param {Definition} definition @param {unknown[]} args
 * @param {boolean} isChecked Whether the submitter's function had no further parameter.
 */
function fitAtCall(definition, args, isChecked) {
  const { name, run, schemas, settings } = definition;
  if (isChecked && !schemas && !settings.batch && args.length < run.length) {
    const missing = parameterName(definition, args.length);
    throw unfit(
      `${name} has ${counted(run.length, "parameter")}, but this job was submitted when it had ` +
        `fewer, and has no value for ${missing}. Give each new parameter a default value.`,
    );
  }
  try {
    return convert(definition, args);
  } catch (cause) {
    throw unfit(String(Object(cause).message ?? cause));
  }
}

/**
 * The JSON Schema of the values that a schema accepts, if its library provides one.
 * @param {api.Schema} schema
 */
function jsonSchemaOf(schema) {
  try {
    return Object(schema["~standard"]).jsonSchema?.input({ target: "draft-07" });
  } catch {
    return undefined;
  }
}

/** @param {api.Schema} schema */
function isRequired(schema) {
  try {
    return Boolean(Object(schema["~standard"].validate(undefined)).issues);
  } catch {
    return false;
  }
}

/**
 * What a worker or a deploy compares with schedules and unfinished tasks. Without schemas, a
 * required parameter cannot be told from an optional one.
 * @param {Definition} definition
 */
function describeArguments(definition) {
  const { job, needsArgument, schemas, settings } = definition;
  if (job) return undefined;
  const parameters = schemas?.map((schema, index) => ({
    name: parameterName(definition, index),
    kind: "positional",
    required: isRequired(schema),
    schema: settings.codec === "typed" ? undefined : jsonSchemaOf(schema),
  }));
  return { min: Number(needsArgument), ...(parameters && { parameters, rest_keywords: true }) };
}

module.exports = { SCHEMAS, counted, describeArguments, fitAtCall, fitsAtSubmit, isRequired };
