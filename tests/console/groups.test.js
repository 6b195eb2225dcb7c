// The pages of groups of all four types.
const { WEIR, assert, assertAccessible, eventually, kill, launch, setUp, shows, test } = require('./support');
const { follow, submit } = require('./support/forms');
const { joinStreamsGroup } = require('./support/streams_member');

const HOSTILE = '<img src=x onerror=alert(1)>';
// No lock and no session expires during the tests.
const LIMITS = [['share', 'record.lock.duration'], ['share', 'session.timeout'], ['streams', 'session.timeout']];
const settings = LIMITS.flatMap(([type, name]) => ['', 'max.'].map((max) => `group.${type}.${max}${name}.ms=900000`));

const weir = (line, input) => suite.cluster.weir(line.split(' '), input);
const offsets = async (group) => JSON.parse(await weir(`group describe ${group} -o json`)).map((p) => p.current_offset);
const commit = (group, topic, at) =>
  eventually(() => suite.cluster.weir(['group', 'reset-offsets', group, '-t', topic, '--to-offset', at, '--execute']));

// Creates a topic with 100 messages in each of two partitions.
async function fill(topic) {
  await weir(`topic create ${topic} -p 2`);
  for (const partition of [0, 1]) await weir(`produce ${topic} -p ${partition}`, 'message\n'.repeat(100));
}

const suite = setUp({ settings: [...settings, 'group.streams.initial.rebalance.delay.ms=0'] }, async () => {
  await fill('orders');
  await commit('billing', 'orders', '40');
});

test('an active group shows its members, and says so instead of a reset form', async () => {
  suite.cluster.background('weir', ['consume', 'orders', '--group', 'shipping']);
  suite.cluster.background('kcat', ['-G', 'legacy', 'orders']);
  const page = await suite.open();
  await shows(page, '/groups/members?id=legacy', /classic group.*rdkafka.*orders:0,1/s);
  await shows(page, '/groups/members?id=shipping', /consumer group.*weir.*orders:0,1/s);
  for (const tab of ['Reset offsets', 'Delete']) {
    assert.match(await follow(page, tab), /This group is active/);
    assert.equal(await page.locator('main form').count(), 0);
  }
});

test('a reset sets the offsets of its preview, although messages have arrived since', async () => {
  await fill('refunds');
  await commit('replay', 'refunds', '40');
  const page = await suite.open();
  const preview = (to, Value) => submit(page, 'Preview', { 'Reset to': [to], Value });
  await page.goto('/groups/reset?id=replay');
  assert.match(await preview('offset', 'many'), /not a whole number/);
  assert.match(await preview('time', '2001-02-03 04:05'), /2001-02-03 04:05:00 UTC.*Read again\s+80\s/s);
  assert.match(await preview('shift', '-15'), /Read again\s+30\s.*Skipped\s+0\s/s);
  assert.match(await follow(page, 'Show messages'), /\b25\b/);
  await page.goBack();
  assert.match(await preview('latest', ''), /Read again\s+0\s.*Skipped\s+120\s/s);
  await assertAccessible(page, 'group-reset');
  await weir('produce refunds -p 0', 'late\n');
  assert.deepEqual(await offsets('replay'), [40, 40]);
  await submit(page, 'Reset to these offsets');
  assert.deepEqual(await offsets('replay'), [100, 100]);
});

test('a reset is rejected if the group has moved or the new offset was deleted since the preview', async () => {
  await fill('moved');
  await commit('mover', 'moved', '10');
  const page = await suite.open();
  await shows(page, '/groups/reset?id=mover&to=shift&value=1', /Read again\s+0\s/);
  await commit('mover', 'moved', '100');
  assert.match(await submit(page, 'Reset to these offsets'), /Nothing was changed.*moved-0 has changed/);
  await shows(page, '/groups/reset?id=mover&to=earliest', /Read again\s+200\s/);
  await weir('topic delete-records moved --before 5');
  assert.match(await submit(page, 'Reset to these offsets'), /offset 0 of moved-0 has been deleted/);
  assert.deepEqual(await offsets('mover'), [100, 100]);
});

test('a page updates while its table has the focus, and says when a selection stops it', async () => {
  await fill('watched');
  await commit('watcher', 'watched', '100');
  const page = await suite.open();
  await page.clock.install();
  await shows(page, '/groups/show?id=watcher', /Lag\s+0\s/);
  await page.locator('tbody td.num').first().click();
  await weir('produce watched -p 0', 'late\n'.repeat(7));
  const becomes = (selector, pattern) => eventually(async () => {
    await page.clock.fastForward(10_000);
    // The page's request must end before the clock reaches its time-out.
    await page.locator(selector, { hasText: pattern }).waitFor({ timeout: 2000 });
  });
  await becomes('main .stats', /Lag\s*7/);
  assert.equal(await page.locator('.scroll:focus').count(), 1);
  await page.locator('h1').selectText();
  await becomes('#stale', /Not updated since .*text is selected/);
});

test('a streams group shows its tasks and a drawing of its topology', async () => {
  await joinStreamsGroup(suite.cluster, 'word-count', 'orders', HOSTILE);
  const page = await suite.open();
  await shows(page, '/groups/members?id=word-count', /process-1.*0_0, 0_1, 1_0, 1_1/s);
  await assertAccessible(page, 'group-members');
  await follow(page, 'Topology');
  const top = async (label) => (await page.locator('svg').getByText(label).boundingBox()).y;
  assert((await top('reads orders')) < (await top('lower-case')));
  assert((await top('uses store <img')) < (await top('writes counts')));
  assert.equal(await page.locator('.topology path').count(), 6);
  await assertAccessible(page, 'group-topology');
});

test('a share group is reset, and shows which member holds which messages', async (context) => {
  const { cluster } = suite;
  await weir('topic create jobs -p 1');
  await weir('produce jobs', `${'x'.repeat(900_000)}\n`);
  await eventually(() => weir('group reset-offsets workers --share -t jobs --to-latest --execute'));
  const page = await suite.open();
  await shows(page, '/groups/reset?id=workers&to=earliest', /Read again\s+1\s/);
  await submit(page, 'Reset to these offsets');
  // The consumer blocks, because this process does not read its output.
  const connection = ['-b', cluster.bootstrap, '--command-config', cluster.file('admin.properties')];
  const consumer = launch(WEIR, ['consume', 'jobs', '--share', 'workers', ...connection]);
  context.after(() => kill(consumer));
  const shown = await shows(page, '/groups/in-flight?id=workers', /jobs\s+0\s+0\s+acquired\s+1\s.*weir/s);
  assert(shown.includes(JSON.parse(await weir('group describe workers --members -o json'))[0].consumer_id));
  await assertAccessible(page, 'group-in-flight');
});

test('the list sorts by lag, and leads to the verdict and chart of a group', async () => {
  const page = await suite.open();
  assert.doesNotMatch(await shows(page, '/groups?type=share', /Groups/), /billing/);
  await shows(page, '/groups?sort=-lag', /Actions\s+billing\s+(fine|stopped)\s+classic\s+Empty\s+0\s+120\s/);
  await assertAccessible(page, 'groups');
  await follow(page, 'billing');
  await eventually(async () => {
    await shows(page, page.url(), /Unread messages 120.*orders\s+1\s+(fine|stopped)\s+40\s+100\s+60\s/s);
    assert.equal(await page.locator('.chart svg').count(), 1);
  });
  await assertAccessible(page, 'group');
});

test('a group with any name is shown as text and can be deleted', async () => {
  const page = await suite.open();
  for (const [name, shown] of [[HOSTILE, HOSTILE], ['a\u202e/../?&#組', 'aU+202E/../?&#組']]) {
    await commit(name, 'orders', '100');
    await page.goto('/groups');
    await follow(page, shown);
    assert.equal(await page.locator('h1').innerText(), shown);
    assert.equal(await page.locator('main img').count(), 0);
    await follow(page, 'Delete');
    await submit(page, 'Delete group');
    assert(!JSON.parse(await weir('group list -o json')).some(({ group }) => group === name));
  }
});

test('a user sees only permitted groups and topics, and cannot change them', async () => {
  await weir('topic create secret');
  for (const topic of ['orders', 'secret']) await commit('team', topic, '90');
  await suite.cluster.addUser('ann', ['--operation', 'describe', '--group', 'team', '--topic', 'orders']);
  const page = await suite.open('ann');
  assert.doesNotMatch(await shows(page, '/groups', /Groups\s+1\s.*team/s), /billing/);
  assert.doesNotMatch(await shows(page, '/groups/show?id=team', /orders/), /secret/);
  assert.equal((await page.goto('/groups/show?id=billing')).status(), 403);
  for (const [path, button] of [['reset?to=earliest&', 'Reset to these offsets'], ['delete?', 'Delete group']]) {
    await shows(page, `/groups/${path}id=team`, new RegExp(button));
    assert.match(await submit(page, button), /Permission denied/);
  }
  assert.deepEqual(await offsets('team'), [90, 90, 0]);
});
