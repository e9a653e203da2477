const { current, task } = require("bessemer");

module.exports = {
  whoami: task("whoami", () => current().taskId),
};
