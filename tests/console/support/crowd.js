// Fills a secured cluster with many topics and groups. One command for each would take hours, so this sends
// CreateTopics and OffsetCommit, both in version 2.
const assert = require('node:assert/strict');
const { array, exchange, int16, int32, int64, int8, string } = require('./requests');
const { eventually } = require('./wait');

const [OFFSET_COMMIT, FIND_COORDINATOR, CREATE_TOPICS] = [8, 10, 19];
const TOPICS_PER_REQUEST = 200;

const names = (prefix, count) => Array.from({ length: count }, (_, at) => `${prefix}-${String(at).padStart(5, '0')}`);

// Creates topic-00000 and so on, with one replica each.
async function createTopics(cluster, count, partitions) {
  const topic = (name) => [string(name), int32(partitions), int16(1), array([]), array([])];
  for (const left = names('topic', count); left.length > 0; ) {
    const request = [array(left.splice(0, TOPICS_PER_REQUEST).map(topic)), int32(60_000), int8(0)];
    await exchange(cluster.nodes[0], CREATE_TOPICS, [request]);
  }
  await eventually(async () => assert.equal((await cluster.weir(['topic', 'list'])).match(/topic-\d/g).length, count));
}

// Creates group-00000 and so on, each with an offset in one of the first `topics` topics.
async function createGroups(cluster, count, topics) {
  const topicNames = names('topic', topics);
  const offsets = (at) => array([[string(topicNames[at % topics]), array([[int32(0), int64(0), string('')]])]]);
  let left = names('group', count).map((name, at) => [string(name), int32(-1), string(''), int64(-1), offsets(at)]);
  await eventually(async () => {
    await exchange(cluster.nodes[0], FIND_COORDINATOR, [[string('creates the offsets topic'), int8(0)]]);
    // Only the coordinator of a group accepts its commit. The error code ends the response.
    for (const node of cluster.nodes) {
      const responses = left.length > 0 ? await exchange(node, OFFSET_COMMIT, left) : [];
      left = left.filter((_, at) => responses[at].readInt16BE(responses[at].length - 2) !== 0);
    }
    assert.equal(left.length, 0);
  });
}

module.exports = { createGroups, createTopics };
