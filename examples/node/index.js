// Prints a URL slug for the title in the payload.
const fs = require("fs");
const slug = require("slug");

const { title } = JSON.parse(fs.readFileSync(process.env.PAYLOAD_FILE, "utf8"));
console.log(slug(title));
