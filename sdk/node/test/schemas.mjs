// Standard Schemas for the tests, in place of a library.

/** `convert` returns the output, or throws the issue. */
export const schema = (convert, json) => ({
  "~standard": {
    version: 1,
    vendor: "test",
    validate(value) {
      try {
        return { value: convert(value) };
      } catch (error) {
        return { issues: [{ message: error.message, path: error.path }] };
      }
    },
    jsonSchema: json && { input: () => json },
  },
});

export const upload = schema(
  (value) => {
    if (typeof value?.at === "string") return { ...value, at: new Date(value.at) };
    throw Object.assign(new Error("expected a string"), { path: [{ key: "at" }] });
  },
  { type: "object", required: ["at"] },
);

export const language = schema((value = "en") => value);
