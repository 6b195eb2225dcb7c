// Encodes Kafka requests and sends them to a node of a secured cluster, as its administrator.
const fs = require('node:fs');
const tls = require('node:tls');

const integer = (bytes) => (value) =>
  Buffer.from(BigInt.asUintN(8 * bytes, BigInt(value)).toString(16).padStart(2 * bytes, '0'), 'hex');
const [int8, int16, int32, int64] = [1, 2, 4, 8].map(integer);
const string = (text) => [int16(Buffer.byteLength(text)), Buffer.from(text)];
const array = (items) => [int32(items.length), items];

// Sends requests of one API on one connection, and returns their responses.
async function exchange(node, key, bodies, version = 2) {
  const [ca, cert] = ['authority.pem', 'admin.pem'].map((name) => fs.readFileSync(node.cluster.file(name)));
  const socket = tls.connect({ host: '127.0.0.1', port: node.ports.nodes, ca, cert, key: cert });
  for (const body of bodies) {
    const frame = Buffer.concat([int16(key), int16(version), int32(0), string('tests'), body].flat(Infinity));
    socket.write(Buffer.concat([int32(frame.length), frame]));
  }
  const responses = [];
  let rest = Buffer.alloc(0);
  for await (const chunk of socket) {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE()) {
      responses.push(rest.subarray(0, 4 + rest.readInt32BE()));
      rest = rest.subarray(responses.at(-1).length);
    }
    if (responses.length === bodies.length) return responses;
  }
  throw new Error(`node ${node.id} closed the connection`);
}

module.exports = { array, exchange, int8, int16, int32, int64, string };
