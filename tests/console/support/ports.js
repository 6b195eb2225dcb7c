// Hands out ports by the rule of tests/src/process.rs: a process owns a block while it listens on its first port.
const net = require('node:net');

const [FIRST, END, PER_BLOCK] = [11_264, 32_768, 64];
const left = [];

function listen(port) {
  return new Promise((resolve) => {
    const server = net.createServer().unref();
    server.once('error', () => resolve(null)).listen(port, '127.0.0.1', () => resolve(server));
  });
}

async function claimBlock() {
  for (let first = FIRST; first < END; first += PER_BLOCK) {
    if (await listen(first)) return Array.from({ length: PER_BLOCK - 1 }, (_, at) => first + 1 + at);
  }
  throw new Error('loopback has no free block of ports');
}

async function freePort() {
  for (;;) {
    if (left.length === 0) left.push(...(await claimBlock()));
    const port = left.shift();
    const server = await listen(port);
    if (server) return new Promise((resolve) => server.close(() => resolve(port)));
  }
}

module.exports = { freePort };
