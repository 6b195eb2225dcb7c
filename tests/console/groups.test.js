// The pages of groups of all four types.
const { WEIR, assert, assertAccessible, eventually, kill, launch, setUp, shows, test } = require('./support');
const { choose, follow, submit } = require('./support/forms');
const { batch, produce } = require('./support/producer');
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
  // A group counts as stalled after a minute, so the last test uses this one.
  await weir('topic create clicks -p 1');
  await produce(suite.cluster, 'clicks', batch([{ value: 'fine' }, { value: 'poison' }], Date.now() - 600_000));
  await commit('stuck', 'clicks', '1');
  suite.cluster.background('kcat', ['-Xenable.auto.commit=false', '-Xenable.auto.offset.store=false', '-G', 'stuck', 'clicks']);
});

test('an active group shows its members, and says so instead of a reset form', async () => {
  suite.cluster.background('weir', ['consume', 'orders', '--group', 'shipping']);
  suite.cluster.background('kcat', ['-G', 'legacy', 'orders']);
  const page = await suite.open();
  await shows(page, '/groups/members?id=legacy', /classic group.*rdkafka.*orders:0,1/s);
  await shows(page, '/groups/members?id=shipping', /consumer group.*weir.*orders:0,1/s);
  for (const [open, name] of [[follow, 'Reset offsets'], [choose, 'Delete']]) {
    assert.match(await open(page, name), /This group is active/);
    assert.equal(await page.locator('main form').count(), 0);
  }
  assert.doesNotMatch(await shows(page, '/groups/delete-offsets?id=shipping&topic=orders', /is active/), /Delete these/);
});

test('a reset sets the offsets of its preview, although messages have arrived since', async () => {
  await fill('refunds');
  await commit('replay', 'refunds', '40');
  const page = await suite.open();
  const preview = (to, Value) => submit(page, 'Preview', { 'Reset to': [to], Value });
  await page.goto('/groups/reset?id=replay');
  assert.match(await preview('offset', 'many'), /not a whole number/);
  assert.match(await preview('time', '2001-02-03 04:05'), /2001-02-03 04:05:00 UTC.*Read again\s+80\s/s);
  await preview('latest', '');
  await page.getByLabel('Choose a time').click();
  await page.getByLabel('Date and time').fill('2002-03-04T05:06');
  await assertAccessible(page, 'group-reset-picker');
  assert.match(await submit(page, 'Preview'), /2002-03-04 05:06:00 UTC.*Read again\s+80\s/s);
  assert.match(await preview('shift', '-15'), /Read again\s+30\s.*Skipped\s+0\s/s);
  assert.match(await follow(page, 'Show records'), /\b25\b/);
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

test('the topics and partitions of a reset are selected from lists', async () => {
  for (const topic of ['left', 'right']) {
    await fill(topic);
    await commit('picky', topic, '100');
  }
  const page = await suite.open();
  await page.goto('/groups/reset?id=picky');
  await page.getByText('Single partitions').click();
  assert.match(await submit(page, 'Preview', { 1: true }), /Select the topics of these partitions/);
  assert.match(await submit(page, 'Preview', { right: true }), /Read again\s+100\s/);
  await assertAccessible(page, 'group-reset-topics');
  await submit(page, 'Reset to these offsets');
  assert.deepEqual(await offsets('picky'), [100, 100, 100, 0]);
  await shows(page, '/groups/reset?id=picky&to=earliest&topics=left:0+right', /Read again\s+200\s/);
});

test('a topic lists its groups with their lag in it, and the offsets in one topic can be deleted', async () => {
  for (const [topic, offset] of [['used', '95'], ['unused', '90']]) {
    await fill(topic);
    await commit('both', topic, offset);
  }
  const page = await suite.open();
  await page.goto('/topics/unused');
  await follow(page, 'Consumers');
  await eventually(async () => {
    await shows(page, page.url(), /1 row[^]*both\s+20\s/);
    const summary = /^200 records · [1-9][\d.]* k?B · retention 7 days · not compacted$/;
    await page.locator('#summary', { hasText: summary }).waitFor({ timeout: 3000 });
  });
  await assertAccessible(page, 'topic-consumers');
  await shows(page, '/groups', /both\s+30\s/);
  await Promise.all([page.waitForURL(/topic=used/), page.getByLabel('Filter by topic').selectOption('used')]);
  await shows(page, page.url(), /1 row[^]*both\s+10\s/);

  await follow(page, 'both');
  await choose(page, 'Delete offsets of a topic');
  assert.match(await submit(page, 'Preview', { Topic: ['unused'] }), /deletes 2 offsets[^]*unused\s+1\s+90/);
  await assertAccessible(page, 'group-delete-offsets');
  const foreign = await page.request.post(page.url(), { form: {}, headers: { Origin: 'http://127.0.0.1:1' } });
  assert.equal(foreign.status(), 403);
  assert.deepEqual(await offsets('both'), [90, 90, 95, 95]);
  await submit(page, 'Delete these offsets');
  assert.deepEqual(await offsets('both'), [95, 95]);
  await shows(page, '/topics/unused/consumers', /No group that you may see has an offset in unused/);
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
  await becomes('#updated', /^updated \d+ s ago/);
  await page.locator('#updated').click();
  await page.clock.fastForward(180_000);
  await page.locator('#updated', { hasText: 'paused, updated 3 min ago' }).click();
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
  await shows(page, '/groups?sort=-lag', /Actions\s+billing\s+120\s+(fine|stopped)\s.*\s0\s+classic\s+Empty/);
  await assertAccessible(page, 'groups');
  await follow(page, 'billing');
  await eventually(async () => {
    await shows(page, page.url(), /Unread records 120.*orders\s+1\s+60\s+(fine|stopped)\s+40\s+100\s/s);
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
    await choose(page, 'Delete');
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
  assert.doesNotMatch(await shows(page, '/groups/show?id=team', /orders/), /secret|Reset offsets|More/);
  assert.equal((await page.goto('/groups/show?id=billing')).status(), 403);
  for (const [path, button] of [
    ['reset?to=earliest&', 'Reset to these offsets'],
    ['delete?', 'Delete group'],
    ['delete-offsets?topic=orders&', 'Delete these offsets'],
  ]) {
    await shows(page, `/groups/${path}id=team`, new RegExp(button));
    assert.match(await submit(page, button), /Permission denied.*You need the (READ|DELETE) permission on the group/s);
  }
  assert.deepEqual(await offsets('team'), [90, 90, 0]);
});

test('abandoned groups neither set the health nor hide a stalled group, whose message is linked', async () => {
  for (let at = 0; at < 6; at++) await commit(`old-${at}`, 'clicks', '0');
  const rights = ['--operation', 'describe', '--resource-pattern-type', 'prefixed', '--group', 'old-'];
  await suite.cluster.addUser('bea', rights);
  const [page, restricted] = [await suite.open(), await suite.open('bea')];
  await shows(restricted, '/', /Healthy[^]*Groups without members have unread records: 6/);
  await restricted.getByText('Groups without members').click();
  assert.match(await follow(restricted, '1 more'), /6 rows/);

  const text = await shows(page, '/', /Groups do not keep up[^]*stuck: stalled[^]*weir group lag --why stuck/);
  assert.doesNotMatch(text, /old-\d/);
  await assertAccessible(page, 'overview-groups');
  await shows(page, '/groups/show?id=stuck', /its member has not committed/);
  await assertAccessible(page, 'group-stalled');
  assert.match(await follow(page, 'the record at offset 1'), /poison/);
});
