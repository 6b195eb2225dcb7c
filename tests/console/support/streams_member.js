// Joins a streams group with the topology of a word count, without the cost of starting Kafka Streams.
const assert = require('node:assert/strict');
const { exchange, int16, int32, int8 } = require('./requests');
const { eventually } = require('./wait');

const [HEARTBEAT, DESCRIPTION_UPDATE] = [88, 93];
const [SOURCE, PROCESSOR, SINK] = [1, 2, 3];

// The flexible encoding, for lengths below 127.
const [NULL, NO_TAGS, ABSENT, PRESENT] = [0, 0, -1, 1].map(int8);
const text = (value) => (value ? [int8(Buffer.byteLength(value) + 1), Buffer.from(value)] : NULL);
const list = (...items) => [int8(items.length + 1), items];
const texts = (...values) => list(...values.map(text));
const struct = (...fields) => [fields, NO_TAGS];

const internalTopic = (name) => struct(text(name), int32(0), int16(1), list());
const node = (name, type, { reads = [], writes, stores = [], to = [] }) =>
  struct(text(name), int8(type), texts(...reads), text(writes), texts(...stores), texts(...to));

// Sends the request to all nodes, of which the coordinator must accept it.
async function send(cluster, key, version, ...fields) {
  const sent = cluster.nodes.map((broker) => exchange(broker, key, [[NO_TAGS, struct(...fields)]], version));
  const codes = (await Promise.all(sent)).map(([response]) => response.readInt16BE(13));
  assert(codes.includes(0), `error codes ${codes}`);
}

// `store` is the name of the state store. The topic `input` must exist.
async function joinStreamsGroup(cluster, group, input, store) {
  const [ids, byWord] = [[text(group), text('member-1')], `${group}-by-word`];
  const [changelogs, repartitioned] = [`${group}-changelog`, byWord].map((name) => list(internalTopic(name)));
  const subtopologies = list(
    struct(text('0'), texts(input), list(), list(), texts(byWord), list(), list()),
    struct(text('1'), list(), list(), changelogs, list(), repartitioned, list()),
  );
  const member = [ids, int32(0), int32(0), NULL, NULL, int32(600_000)];
  const process = [list(), list(), list(), text('process-1'), ABSENT, NULL, NULL, NULL, int8(0)];
  await eventually(async () => {
    await send(cluster, HEARTBEAT, 1, member, PRESENT, struct(int32(0), subtopologies), process);
    assert.match(await cluster.weir(['group', 'describe', group, '--members']), /1_0/);
  });
  const split = list(
    node('KSTREAM-SOURCE-0000000000', SOURCE, { reads: [input], to: ['split'] }),
    node('split', PROCESSOR, { to: ['lower-case', 'repartition'] }),
    node('lower-case', PROCESSOR, { to: ['repartition'] }),
    node('repartition', SINK, { writes: byWord }),
  );
  const count = list(
    node('by-word', SOURCE, { reads: [byWord], to: ['count'] }),
    node('count', PROCESSOR, { stores: [store], to: ['output'] }),
    node('output', SINK, { writes: 'counts' }),
  );
  const description = struct(list(struct(text('0'), split), struct(text('1'), count)), list());
  await eventually(() => send(cluster, DESCRIPTION_UPDATE, 0, ids, int32(0), description));
}

module.exports = { joinStreamsGroup };
