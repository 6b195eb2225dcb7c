// The overview: charts that combine all brokers, problems with their remedies, long lists, and a broker that hangs.
const { assert, assertAccessible, eventually, setUp, shows, test } = require('./support');
const { createGroups, createTopics } = require('./support/crowd');

const [TOPICS, GROUPS, UNREAD] = [120, 240, 7];
const WAIT_MS = 2000;

const suite = setUp({ settings: [`weir.console.wait.ms=${WAIT_MS}`] }, async (cluster) => {
  await createTopics(cluster, TOPICS, 1);
  await createGroups(cluster, GROUPS, TOPICS);
  for (const topic of ['orders', 'wages']) await cluster.weir(['topic', 'create', topic, '-p', '3', '-r', '1']);
  await cluster.addUser('alice', ['--operation', 'Describe', '--topic', 'orders']);
});

test('the charts add up what all brokers have measured', async () => {
  const page = await suite.open();
  await shows(page, '/', new RegExp(`3 of 3.*Groups\\s+${GROUPS}\\s`, 'si'));
  const topics = ['topic-00000', 'topic-00001', 'topic-00002'];
  for (const topic of topics) await suite.cluster.weir(['produce', topic], 'message\n'.repeat(UNREAD));
  await shows(page, '/', new RegExp(`Unread messages of all groups ${(UNREAD * topics.length * GROUPS) / TOPICS}\\s`));
  await shows(page, '/', /Broker 1.* %\s+Broker 2.* %\s+Broker 3.* %[^]*forecast/);
  for (const title of ['Traffic', 'latency']) {
    const lines = page.locator('figure', { hasText: title }).locator('g');
    assert(await lines.evaluateAll((all) => all.some((line) => line.getBBox().height > 0)), `${title} is flat`);
  }
  await assertAccessible(page, 'overview');
});

test('long lists have pages, and sorting covers all of them', async () => {
  const page = await suite.open();
  assert.doesNotMatch(await shows(page, '/topics', /topic-00000/), /topic-00119/);
  await shows(page, '/topics?page=2', /topic-00119/);
  // If a broker responds late, other groups fill the page.
  await eventually(async () => {
    assert.doesNotMatch(await shows(page, '/groups?sort=-name', /group-00239/), /group-00100/);
  });
});

test('two clicks lead from the overview to each kind of information', async () => {
  const page = await suite.open();
  const links = async (path) => {
    await page.goto(path);
    return page.locator('a[href]').evaluateAll((all) => all.map((link) => link.pathname));
  };
  const wanted = [
    '/topic/new', '/topics/orders', '/topics/orders/partitions', '/topics/orders/settings', '/groups/show',
    '/groups/members', '/groups/reset', '/transactions', '/mirrors', '/brokers/2/drain', '/brokers/rebalance',
    '/users', '/acls', '/acls/check', '/quotas', '/audit',
  ];
  await eventually(async () => {
    const reached = new Set(await links('/'));
    for (const path of [...reached]) (await links(path)).forEach((link) => reached.add(link));
    assert.deepEqual(wanted.filter((path) => !reached.has(path)), []);
  });
});

test('a broker that hangs is named, and then its consequences with their remedies', async () => {
  const [page, restricted] = [await suite.open(), await suite.open('alice')];
  // The administrator may also be warned about the disk of this machine.
  await shows(restricted, '/', /Healthy/);
  const hung = suite.cluster.nodes[2].process;
  hung.kill('SIGSTOP');
  // The margin is for a busy machine. Without the limit, a page would wait at least for the broker's session of 9 s.
  const load = async (path) => (await page.request.get(path, { timeout: 3 * WAIT_MS })).text();
  const paths = ['/', '/topics', '/groups', '/brokers', '/transactions'];
  for (const [at, html] of (await Promise.all(paths.map(load))).entries()) {
    assert.match(html, /information is missing[^]*broker 3/i, paths[at]);
  }

  const text = await shows(page, '/', /Failing[^]*Brokers are offline\s+Since .*UTC[^]*Controller 3/);
  assert.match(text, /Partitions have no leader[^]*weir partition elect unclean[^]*Broker 3[^]*weir broker drain/);
  await assertAccessible(page, 'overview-problems');
  await shows(page, '/', /broker 3 is down, so its samples are missing[^]*The part of broker 3 is missing/);
  await shows(page, '/topics?q=wages', /without a leader are not counted[^]*wages\s+No leader\s+3\s+1\s+–/);
  const visible = await shows(restricted, '/', /orders: 1 of 3 partitions/);
  assert.doesNotMatch(visible, /wages|topic-0|group-0|\d more|Traffic/);

  hung.kill('SIGCONT');
  await eventually(async () => assert.doesNotMatch(await shows(page, '/', /3 of 3\s+online/), /offline|no leader/));
});
