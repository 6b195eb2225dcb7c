// Changes of broker settings and of the replication factor, and the page of the balancer.
const { assert, assertAccessible, eventually, setUp, shows, test } = require('./support');
const { choose, follow, submit } = require('./support/forms');

const settings = ['weir.balancer.interval.ms=500', 'broker.heartbeat.interval.ms=500'];
const READ_ONLY = ['--operation', 'describe', '--operation', 'describe-configs', '--cluster', '--topic', '*'];
const suite = setUp({ settings }, async (cluster) => {
  await cluster.addUser('viewer', READ_ONLY);
  await weir('topic create events -p 3 -r 1');
  await weir('produce events', 'message\n');
});

const weir = (line, input) => suite.cluster.weir(line.split(' '), input);

test('a setting is changed for one broker or for all, and a loss of messages needs a confirmation', async () => {
  const page = await suite.open();
  const of = (id) => `/brokers/${id}/settings/message.max.bytes`;
  await page.goto('/brokers/2/settings?q=message.max.bytes');
  await follow(page, 'message.max.bytes');
  await assertAccessible(page, 'broker-setting');
  await submit(page, 'Save', { 'New value': '3 MB', 'Applies to': [''] });
  await shows(page, of(1), /Origin\s+Default/);
  assert.match(await submit(page, 'Save', { 'New value': '2MiB' }), /for all brokers/);
  await shows(page, of(2), /3000000.*\s+Origin\s+Broker/);
  await submit(page, "Use the cluster's value");
  await shows(page, of(2), /2097152.*\s+Origin\s+Cluster/);
  await submit(page, 'Remove it from all brokers');
  await shows(page, of(3), /Origin\s+Default/);
  await page.goto('/brokers/1/settings/log.retention.ms');
  assert.match(await submit(page, 'Save', { 'New value': '1ms' }), /Nothing has been changed yet/);
  await shows(page, '/brokers/1/settings/node.id', /restart/);
});

test('a user who may only read changes no setting, and a rejected secret is not shown', async () => {
  const page = await suite.open('viewer');
  await shows(page, '/brokers/1/settings', /Origin/);
  assert.equal(await page.locator('tbody a').count(), 0);
  for (const name of ['ssl.key.password', 'ssl.keystore.key']) {
    await page.goto(`/brokers/1/settings/${name}`);
    assert.match(await submit(page, 'Save', { 'New value': 'typed-text' }), /You need the ALTER_CONFIGS permission/);
    assert.doesNotMatch(await page.content(), /typed-text/);
  }
  assert.doesNotMatch(await shows(page, '/balancer', /mode heal/), /Change mode/);
  await page.goto('/balancer/mode');
  assert.match(await submit(page, 'Save', { Mode: ['off'] }), /You need the ALTER_CONFIGS permission/);
});

test('the replication factor changes after a preview, and a lower one needs a confirmation', async () => {
  const page = await suite.open();
  async function preview(factor) {
    await page.goto('/topics/events/partitions');
    await choose(page, 'Change replication factor');
    return submit(page, 'Preview', { 'New factor': factor });
  }
  for (const factor of ['4', '0', 'x']) {
    await preview(factor);
    assert.match(await page.getByRole('alert').innerText(), /only 3 brokers can accept|not a valid value for factor/);
  }
  assert.match(await preview('3'), /Data to copy/);
  await assertAccessible(page, 'replication-factor');
  await submit(page, 'Change replication factor');
  await shows(page, '/brokers', /replication factor finished/);
  await shows(page, '/topics', /events\s+In sync\s+3\s+3\s/);
  for (const [typed, result] of [['no', /Nothing was changed/], ['events', /replication factor (is running|finished)/]]) {
    await preview('2');
    assert.match(await submit(page, 'Change replication factor', { 'Type events to confirm': typed }), result);
  }
  await shows(page, '/topics', /events\s+In sync\s+3\s+2\s/);
});

test('the balancer shows why it waits, what it proposes, and what blocks it', async () => {
  const page = await suite.open();
  async function setMode(mode) {
    await follow(page, 'Change mode');
    await submit(page, 'Save', { Mode: [mode] });
  }
  await weir('topic create everywhere -p 1 -r 3');
  await shows(page, '/balancer', /idle\s+mode heal[^]*No moves/);
  await setMode('propose');
  suite.cluster.nodes[2].process.kill();
  await shows(page, '/balancer', /Why the balancer waits\s+.*broker 3.* left\)/);
  await eventually(() => weir('config set broker default weir.balancer.lost.after.ms=1000'));
  await shows(page, '/balancer', /events\s+\d\s+proposed\s+.*3.* → [12], [12]\s+\w/);
  await assertAccessible(page, 'balancer');
  await setMode('heal');
  await shows(page, '/topics', /events\s+In sync/);
  await shows(page, '/balancer', /blocked\s+mode heal[^]*Healing is blocked[^]*everywhere/);
  await shows(page, '/', /The balancer cannot heal the cluster/);
});
