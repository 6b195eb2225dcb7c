// Waiting for conditions, so that tests do not depend on the speed of the machine.
const { setTimeout: sleep } = require('node:timers/promises');

const WAIT_MAX_MS = 90_000;

// Calls `attempt` until it does not throw, and returns its result.
async function eventually(attempt, limitMs = WAIT_MAX_MS) {
  const deadline = Date.now() + limitMs;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(200);
    }
  }
}

module.exports = { WAIT_MAX_MS, eventually, sleep };
