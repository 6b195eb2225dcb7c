// Produces batches to a secured cluster with exact timestamps, batch boundaries and bytes, which no command offers.
const assert = require('node:assert/strict');
const { exchange, int8, int16, int32, int64, string } = require('./requests');
const { eventually } = require('./wait');

const [PRODUCE, TRANSACTIONAL] = [0, 0x10];
// UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS
const NOT_WRITTEN = [3, 6, 19];
const CRC32C = Int32Array.from({ length: 256 }, (_, crc) => {
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  return crc;
});

const join = (...parts) => Buffer.concat(parts.flat(2));
const hex = (digits) => Buffer.from(digits.replaceAll(' ', ''), 'hex');
const sized = (bytes) => join(int32(bytes.length), bytes);
const field = (data) => (data === null ? varint(-1) : join(varint(Buffer.byteLength(data)), Buffer.from(data)));

function varint(value) {
  const bytes = [];
  let rest = (value << 1) ^ (value >> 31);
  for (; rest > 0x7f; rest >>>= 7) bytes.push(rest | 0x80);
  return Buffer.from([...bytes, rest]);
}

// Each message may have a key, a value, and headers as pairs. A producer id makes the batch transactional.
function batch(messages, time = Date.now(), producerId = -1) {
  const record = ({ key = null, value = null, headers = [] }, index) => {
    const content = [field(key), field(value), varint(headers.length), headers.flat().map(field)];
    return field(join(int8(0), varint(0), varint(index), content));
  };
  const [attributes, epoch, sequence] = producerId < 0 ? [0, -1, -1] : [TRANSACTIONAL, 0, 0];
  const producer = [int64(producerId), int16(epoch), int32(sequence)];
  const [count, times] = [messages.length, [int64(time), int64(time)]];
  const checked = join(int16(attributes), int32(count - 1), times, producer, int32(count), messages.map(record));
  const crc = ~checked.reduce((sum, byte) => CRC32C[(sum ^ byte) & 0xff] ^ (sum >>> 8), -1);
  return join(int64(0), sized(join(int32(-1), int8(2), int32(crc), checked)));
}

// Sends Produce version 3 with acks=all to each node, until the leader accepts it.
async function produce(cluster, topic, records, partition = 0, transactionalId = null) {
  const target = join(int32(1), string(topic), int32(1), int32(partition));
  const transaction = transactionalId ? string(transactionalId) : int16(-1);
  const request = join(transaction, int16(-1), int32(90_000), target, sized(records));
  const error = await eventually(async () => {
    for (const node of cluster.nodes) {
      const code = (await exchange(node, PRODUCE, [request], 3))[0].readInt16BE(8 + target.length);
      if (!NOT_WRITTEN.includes(code)) return code;
    }
    throw new Error(`${topic}-${partition} has no leader`);
  });
  assert.equal(error, 0);
}

module.exports = { batch, hex, produce };
