// The pages of transactions, mirrors and brokers.
const { once } = require('node:events');
const fs = require('node:fs');
const { Cluster, assert, assertAccessible, eventually, setUp, shows, test } = require('./support');
const { follow, submit } = require('./support/forms');
const { batch, produce } = require('./support/producer');

// With two replicas of the internal topics, one of the three brokers can be drained.
const settings = [
  'offsets.topic.replication.factor=2',
  'transaction.state.log.replication.factor=2',
  'default.replication.factor=2',
  'transaction.partition.verification.enable=false',
  // A throttled move does not finish during the test.
  'replication.quota.window.num=600',
];
const READ_ONLY = ['--operation', 'describe', '--operation', 'describe-configs', '--cluster', '--topic', '*'];
const suite = setUp({ settings }, (cluster) => cluster.addUser('viewer', READ_ONLY));

const weir = (line, input) => suite.cluster.weir(line.split(' '), input);
const replicas = async () => JSON.parse(await weir('broker list -o json')).map((broker) => broker.replicas);

test('a drain and a rebalance show their cost first, and then move the replicas', async () => {
  await weir('topic create events -p 3 --replication-factor 1');
  for (const partition of [0, 1, 2]) await weir(`produce events -p ${partition}`, `${'x'.repeat(500_000)}\n`.repeat(8));
  const [page, stale, viewer] = [await suite.open(), await suite.open(), await suite.open('viewer')];
  for (const tab of [page, stale, viewer]) await shows(tab, '/brokers/3/drain', /Data to copy\s+4\.0 MB/);
  await assertAccessible(page, 'broker-drain');
  await submit(viewer, 'Start drain');
  await shows(viewer, '/brokers', /drain of broker 3 failed.*You need the ALTER and ALTER_CONFIGS permissions on the cluster/s);
  await eventually(async () => assert.deepEqual(await replicas(), [1, 1, 1]));

  await submit(page, 'Start drain', { 'Limit in MB/s': '0.001' });
  await shows(page, '/brokers', /is running.*cordoned.*of 4\.0 MB copied/s);
  await assertAccessible(page, 'brokers');
  await submit(page, 'Cancel all moves');
  await shows(page, '/brokers', /moves were cancelled/);
  await eventually(async () => assert.doesNotMatch(await weir('config describe broker'), /throttled/));

  await shows(page, '/brokers/3/drain', /Data to copy\s+4\.0 MB/);
  await submit(page, 'Start drain');
  await shows(page, '/brokers', /drain of broker 3 finished.*has no replicas left/s);
  await eventually(async () => assert.equal((await replicas())[2], 0));
  assert.match(await submit(stale, 'Start drain'), /Nothing was moved, because partitions have changed/);

  await submit(page, 'Uncordon');
  await shows(page, '/brokers/rebalance', /Data to copy\s+4\.0 MB/);
  // The controller accepts replicas for the broker only after its next heartbeat.
  await eventually(() => weir('topic create probe --replication-factor 3'));
  await weir('topic delete probe');
  await submit(page, 'Start rebalance');
  await shows(page, '/brokers', /rebalance finished/);
  await eventually(async () => assert.deepEqual(await replicas(), [1, 1, 1]));
  await shows(page, '/brokers/rebalance', /brokers are balanced/);
  await weir('topic delete events');
});

test('brokers show their version, their role as controller and their settings', async () => {
  const page = await suite.open();
  const text = await shows(page, '/brokers', /(online\s+(active|standby)\s+\d+\.\d+\.\d+[^]*){3}/);
  const quorum = await weir('cluster quorum');
  const [, active] = text.match(/Broker (\d)\s+\S+ CLIENTS\s+online\s+active/);
  assert.match(quorum, new RegExp(`^${active}\\s.*leader`, 'im'));
  assert.match(await follow(page, 'Broker 2'), new RegExp(`:${suite.cluster.nodes[1].ports.clients} CLIENTS[^]*Traffic`));
  await assertAccessible(page, 'broker');
  await follow(page, 'Settings');
  await shows(page, `${page.url()}?q=node.id`, /node.id\s+2\s+Server file/);
  await assertAccessible(page, 'broker-settings');
  await shows(page, '/brokers/2/settings?q=ssl.key.password', /ssl.key.password\s+hidden/);
  for (const path of ['/brokers/9', '/brokers/x/settings']) assert.equal((await page.goto(path)).status(), 404);
});

test('an open and a hanging transaction are shown with what they block, and can be aborted', async () => {
  await weir('topic create payments -p 1');
  // No coordinator knows this producer.
  await produce(suite.cluster, 'payments', batch([{ value: 'hanging' }], Date.now(), 4711), 0, 'unknown');
  const options = ['-Xtransactional.id=checkout', '-Xtransaction.timeout.ms=900000', '-m', '90'];
  suite.cluster.background('kcat', ['-P', '-t', 'payments', ...options]).stdin.write('open\n'.repeat(2000));
  const page = await suite.open();
  await shows(page, '/transactions', /checkout\s+Ongoing.*payments-0.*producer 4711\s+hanging.*checkout\s+active/s);
  await assertAccessible(page, 'transactions');
  assert.doesNotMatch(await shows(await suite.open('viewer'), '/transactions', /information is missing/), /checkout/);
  await weir('produce payments', 'visible\n');
  const committed = () => weir('consume payments --from earliest --exit-at-end --read-committed');
  for (const name of [/Ongoing/, /hanging/]) {
    assert.equal(await committed(), '');
    await page.getByRole('row', { name }).getByRole('link', { name: 'Abort' }).click();
    await page.waitForURL(/abort/);
    assert.match(await submit(page, 'Abort transaction'), /The transaction was aborted/);
  }
  await eventually(async () => assert.equal(await committed(), 'visible\n'));
  await shows(page, '/transactions?topics=payments', /Search only these topics.*No blocked partition/s);
  await page.goto('/transactions/abort?id=checkout');
  await assertAccessible(page, 'transaction-abort');
});

test('a mirror shows its progress, pauses, and is cut over with and without its source', async (context) => {
  const source = await Cluster.start({ secured: false, brokers: 1 });
  context.after(() => source.stop());
  for (const topic of ['old-bills', 'old-orders']) await source.weir(['produce', topic], 'message\n'.repeat(50));
  const file = suite.cluster.file('legacy.properties');
  fs.writeFileSync(file, `bootstrap.servers=${source.bootstrap}\n`);
  await suite.cluster.weir(['mirror', 'create', '--from', file, '--topics', 'old-.*', '--set', 'sync.acls=false']);
  const [page, mirror] = [await suite.open(), '/mirrors/show?name=legacy'];
  await shows(page, '/mirrors', /legacy\s+copying/);
  await assertAccessible(page, 'mirrors');
  await shows(page, mirror, /(\s+old-\w+\s+0\s+copying\s+100 %\s+50\s+0\s.*){2}/);
  await assertAccessible(page, 'mirror');
  for (const [button, state] of [['Pause', /State\s+paused/], ['Resume', /State\s+copying/]]) {
    await submit(page, button);
    await shows(page, mirror, state);
  }
  const cutOver = async (tab, topic, { confirmation = 'legacy', isLost = false } = {}) => {
    await shows(tab, '/mirrors/cutover?name=legacy', new RegExp(topic));
    await tab.getByLabel('Topics').selectOption(topic);
    await tab.getByLabel('The source is lost').setChecked(isLost);
    await tab.getByLabel('to confirm').fill(confirmation);
    return submit(tab, 'Cut over');
  };
  await follow(page, 'Cut over…');
  await assertAccessible(page, 'mirror-cutover');
  assert.match(await cutOver(page, 'old-orders', { confirmation: 'other' }), /Nothing was changed/);
  assert.match(await cutOver(await suite.open('viewer'), 'old-orders'), /Permission denied/);
  for (const [topic, isLost] of [['old-orders', false], ['old-bills', true]]) {
    if (isLost) await source.nodes[0].kill();
    await cutOver(page, topic, { isLost });
    await shows(page, mirror, /cut-over finished.*now writable/s);
    await eventually(() => weir(`produce ${topic}`, 'new\n'));
    assert.equal(await weir(`consume ${topic} --from 49 --max 2`), 'message\nnew\n');
  }
});

test('a broker that is offline can be drained', async () => {
  await weir('topic create replicated -p 3');
  const page = await suite.open();
  const stopping = suite.cluster.nodes[2].process;
  await Promise.all([once(stopping, 'exit'), stopping.kill('SIGTERM')]);
  await shows(page, '/brokers', /Broker 3\s+\S+ CLIENTS\s+offline/);
  await shows(page, '/brokers/3/drain', /Planned moves.*replicated/s);
  await submit(page, 'Start drain');
  await shows(page, '/brokers', /drain of broker 3 finished.*has no replicas left/s);
});
