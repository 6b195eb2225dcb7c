// The overview: charts that combine all brokers, problems with their remedies, long lists, and a broker that hangs.
const { assert, assertAccessible, eventually, setUp, shows, test } = require('./support');
const { follow } = require('./support/forms');
const { createGroups, createTopics } = require('./support/crowd');

const [TOPICS, GROUPS, UNREAD] = [120, 240, 7];
const WAIT_MS = 2000;

const suite = setUp({ settings: [`weir.console.wait.ms=${WAIT_MS}`, 'weir.console.cluster.name=staging'] }, async (cluster) => {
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
  await shows(page, '/', new RegExp(`Unread records of all groups ${(UNREAD * topics.length * GROUPS) / TOPICS}\\s`));
  await shows(page, '/', /Broker 1.* %\s+Broker 2.* %\s+Broker 3.* %[^]*forecast/);
  for (const title of ['Traffic', 'latency']) {
    const lines = page.locator('figure', { hasText: title }).locator('g');
    assert(await lines.evaluateAll((all) => all.some((line) => line.getBBox().height > 0)), `${title} is flat`);
  }
  await assertAccessible(page, 'overview');
});

test('a chart shows clock times and the values at the pointer, and has a range', async () => {
  const page = await suite.open('admin', { timezoneId: 'UTC' });
  await shows(page, '/', /Unread records of all groups 42\s/);
  await follow(page, '5 min');
  assert.equal(await page.locator('.ranges [aria-current]').innerText(), '5 min');
  const chart = page.locator('figure', { hasText: 'Consumer lag' });
  const [hours, minutes, seconds] = (await chart.locator('.x-axis span').last().innerText()).split(':').map(Number);
  const ageMs = (Date.now() - ((hours * 60 + minutes) * 60 + seconds) * 1000) % 86_400_000;
  assert(ageMs < 60_000, `the axis ends ${ageMs} ms ago`);
  await eventually(async () => {
    const { width } = await chart.locator('svg').boundingBox();
    await chart.locator('svg').hover({ position: { x: width - 1, y: 20 } });
    assert.match(await chart.locator('.tip').innerText({ timeout: 1000 }), /^\d\d:\d\d:\d\d\nUnread records of all groups: 42$/);
  });
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/chart-values.png` });
  await page.locator('h1').hover();
  assert.equal(await page.locator('.tip').count(), 0);
});

test('a table is filtered while the user types', async () => {
  const page = await suite.open();
  await shows(page, '/topics?page=2', /topic-00119/);
  const field = page.getByLabel('Filter topics');
  await field.pressSequentially('c-0000');
  await page.getByText('10 rows', { exact: true }).waitFor();
  await page.keyboard.type('7');
  await page.getByText('1 row', { exact: true }).waitFor();
  assert.deepEqual(await page.locator('tbody td:first-child').allInnerTexts(), ['topic-00007']);
  assert.match(page.url(), /\/topics\?q=c-00007$/);
});

test('the header names the cluster, and a phone shows the content first', async () => {
  const page = await suite.open('admin', { viewport: { width: 360, height: 640 } });
  await shows(page, '/topics/topic-00000', /message/);
  assert.equal(await page.locator('#cluster').innerText(), `staging\n127.0.0.1:${suite.cluster.nodes[0].ports.clients}`);
  assert.match(await page.title(), /staging/);
  await page.locator('#summary', { hasText: 'records' }).waitFor();
  const tabs = await page.locator('.tabs').boundingBox();
  assert(tabs.y + tabs.height < 200, `the tabs end at ${tabs.y + tabs.height}`);
  assert(tabs.height < 50, `the tabs wrap to ${tabs.height} pixels`);
  const link = (name) => page.getByRole('link', { name, exact: true });
  assert.deepEqual([await link('Groups').isVisible(), await link('Delete').isVisible()], [false, false]);
  await page.getByRole('button', { name: 'Menu' }).click();
  await page.getByText('Services').click();
  assert(await link('Deliveries').isVisible());
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/phone-menu.png` });
  await link('Groups').click();
  await page.waitForURL(/groups/);
  const lag = await page.locator('tbody td.num').first().boundingBox();
  assert(lag.x + lag.width <= 360 && lag.y + lag.height <= 640, JSON.stringify(lag));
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
    '/users', '/acls', '/acls/check', '/quotas', '/audit', '/configurations/history',
  ];
  await eventually(async () => {
    const reached = new Set(await links('/'));
    for (const path of [...reached]) (await links(path)).forEach((link) => reached.add(link));
    assert.deepEqual(wanted.filter((path) => !reached.has(path)), []);
  });
});

test('a broker that hangs is named, and then is reported once, with its effects', async () => {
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

  const text = await shows(page, '/', /Failing[^]*Node 3 is down\s+Since .*UTC[^]*quorum lacks 1 controller/);
  assert.match(text, /Partitions have no leader: \d+ topics[^]*weir broker drain 3\s[^]*The part of broker 3 is missing/);
  assert.match(await page.locator('main .note').first().innerText(), /^Node 3 is down/);
  assert.doesNotMatch((await page.locator('.finding h2').allInnerTexts()).join(), /leader|sync|Controller/);
  await assertAccessible(page, 'overview-problems');
  await page.getByText('Partitions have no leader').click();
  // These topics have one replica, so there is none to elect.
  assert.match(await page.locator('details[open]').innerText(), /its only partition[^]*No running broker has a replica/);
  await page.locator('details[open]').getByRole('link', { name: /^\d+ more/ }).click();
  await page.getByRole('row', { name: /wages 1 of 3 partitions/ }).waitFor();
  await assertAccessible(page, 'problems');
  await shows(page, '/topics?q=wages', /without a leader are not counted[^]*wages\s+No leader\s+3\s+1\s+–/);
  await shows(restricted, '/', /Node 3 is down[^]*no leader: 1 topic\s/);
  const visible = await restricted.locator('main').textContent();
  assert.match(visible, /orders: 1 of 3 partitions/);
  assert.doesNotMatch(visible, /wages|topic-0|group-0|\d more|Traffic|drain/);

  hung.kill('SIGCONT');
  await eventually(async () => assert.doesNotMatch(await shows(page, '/', /3 of 3\s+online/), /is down|no leader/));
});
