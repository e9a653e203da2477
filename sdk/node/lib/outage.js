// Logs that a cluster is unavailable, once that has outlasted an election, and that it is back.

const REPEAT_MS = 60_000;

class Outage {
  static reportAfterMs = 5000;
  /** @type {{ since: number, failedAt: number, reportedAt?: number } | undefined} */
  #state;

  /** @param {string} reason */
  recordFailure(reason) {
    const now = performance.now();
    let state = this.#state;
    if (!state || (state.reportedAt === undefined && now - state.failedAt > REPEAT_MS)) {
      state = { since: now, failedAt: now };
      this.#state = state;
    }
    state.failedAt = now;
    const { since, reportedAt } = state;
    if (now < (reportedAt === undefined ? since + Outage.reportAfterMs : reportedAt + REPEAT_MS)) {
      return;
    }
    state.reportedAt = now;
    console.warn(`[bessemer] The cluster has been unavailable for ${elapsed(since)}: ${reason}`);
  }

  end() {
    if (this.#state?.reportedAt !== undefined) {
      console.warn(`[bessemer] The cluster is available again after ${elapsed(this.#state.since)}`);
    }
    this.#state = undefined;
  }
}

/** @param {number} since */
const elapsed = (since) => `${Math.round((performance.now() - since) / 1000)} s`;

module.exports = { Outage };
