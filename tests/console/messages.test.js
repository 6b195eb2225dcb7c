// Reading, searching, tailing, producing and copying messages.
const { randomBytes } = require('node:crypto');
const fs = require('node:fs');
const { column, list, openRow, press, range, reaches, topics } = require('./messages_support');
const { assert, assertAccessible, eventually, isLong, setUp, shows, sleep, test } = require('./support');
const { follow, submit } = require('./support/forms');
const { batch, hex, produce } = require('./support/producer');
const { startRegistry } = require('./support/registry');

const LARGEST = '9223372036854775807';
const MARKUP = '<img src=x onerror=alert(1)>';
const ODD_MESSAGES = [
  { key: hex('00ff'), value: null, headers: [['h', 'one'], ['h', ''], ['h', null], [MARKUP, hex('0001')]] },
  { key: '', value: '' },
  { key: MARKUP, value: 'null' },
  { value: Buffer.from('café au lait', 'latin1') },
  { value: hex('0102fe') },
  { value: `{"${MARKUP}":"a\u202eb"}` },
];

let registry;
const suite = setUp(async () => ({ settings: (registry = await startRegistry()).settings }));
const { consume, createTopic } = topics(suite);

test('partitions are merged newest first, and searched by text, header, JSON path and offset', async () => {
  const order = (id) => ({
    key: `customer-${id % 7}`,
    value: JSON.stringify({ id, city: id === 5 ? 'Zürich' : 'Lisbon', items: [{ sku: 'A-17', price: id + 0.5 }] }),
    headers: [['trace', `t${id}`]],
  });
  await createTopic('orders', [], 3);
  for (const part of range(6)) {
    const records = batch(range(10).map((index) => order(part * 10 + index)), 1.7e12 + part * 1000);
    await produce(suite.cluster, 'orders', records, part % 3);
  }
  const page = await suite.open();
  const ids = async () => (await column(page, 'value')).map((text) => JSON.parse(text).id);
  await eventually(async () => {
    await list(page, '/topics/orders', 'PageFull');
    await page.getByRole('link', { name: 'Load more' }).click();
    await reaches(page, 'Finished');
    assert.deepEqual(await ids(), range(60).reverse());
  });
  await openRow(page, 55);
  await follow(page, 'Open as a page');
  await page.goBack();
  await reaches(page, 'Finished');
  assert.deepEqual(await ids(), range(60).reverse());
  assert.match(await page.locator('.opened #value').innerText(), /"id": 4,/);
  for (const [query, expected] of [
    ['text=ZÜRICH', [5]],
    ['header=trace=t42', [42]],
    ['partition=1&from=18', [48, 49]],
    ['from=1700000005000', range(10).map((index) => 50 + index)],
    ['until=1700000000000', range(10).reverse()],
    ['partition=1&from=8&until=10', [18, 19, 40]],
    ['partition=1&from=last:2&until=10', [19, 40]],
    ['text="id": 42,', [42]],
    ['path=id > 40 and id < 43', [42, 41]],
    ['path=$.items[*].price > 57', [59, 58, 57]],
  ]) {
    await list(page, `/topics/orders?${query}`);
    assert.deepEqual(await ids(), expected, query);
  }
  await assertAccessible(page, 'messages');
  await page.getByText('Options').click();
  assert.match(await submit(page, 'Search', { 'JSON path': '$..[' }), /Invalid JSON path/);
  for (const query of ['partition=3', 'cursor=x', 'key=hex:1', 'from=soon', 'until=soon', 'fields=a=1', 'keyformat=x']) {
    assert.equal((await page.request.get(`/topics/orders?${query}`)).status(), 400, query);
  }
});

test('64-bit numbers keep every digit in JSON, Avro, Protobuf and JSON Schema', async () => {
  const json = `{"id":${LARGEST}}`;
  const framed = ['0000000001 feffffffffffffffff01', '0000000002 00 08ffffffffffffffff7f 1001'].map(hex);
  const stored = [json, ...framed, `\0\0\0\0\x03${json}`, '\0\0\0\0\x09?'];
  await createTopic('typed', [batch(stored.map((value) => ({ value })))]);
  const page = await suite.open();
  await list(page, '/topics/typed?from=oldest');
  const shown = `{"id": ${LARGEST}}`;
  const values = [shown, shown, `{"id": ${LARGEST}, "state": "PAID"}`, shown, 'hex 00 00 00 00 09 3f'];
  assert.deepEqual(await column(page, 'value'), values);
  assert.match((await column(page, 'format')).join(), /^JSON .*Order .*Order .*JSON Schema .*binary/);
  await shows(page, `/topics/typed?path=id=${LARGEST}`, /does not have this schema[^]*4 found/);
  await shows(page, '/topics/typed?path=id=9223372036854775806', /0 found/);
  await shows(page, '/topics/typed/messages/0/1', new RegExp(`\\{\n  "id": ${LARGEST}\n\\}`));
  assert.match(await follow(page, 'Hex'), /00000000 {2}00 00 00 00 01 fe ff/);
  assert.equal(registry.requests.filter((path) => path.endsWith('ids/1')).length, 1);
});

test('a schema of an external registry is hidden from a user who may not describe its topic', async () => {
  for (const topic of ['salaries', 'own']) await createTopic(topic, [batch([{ value: hex('0000000004 00') }])]);
  await suite.cluster.addUser('owner', ['--operation', 'Read', '--topic', 'own']);
  await shows(await suite.open(), '/topics/own', /employee_tax_id/);
  const page = await suite.open('owner');
  assert.doesNotMatch(await shows(page, '/topics/own/messages/0/0', /need the DESCRIBE permission/), /tax_id/);
  for (const path of ['/schemas', '/schemas/ids/4', '/schemas/subjects/salaries-value']) {
    assert.doesNotMatch(await (await page.request.get(path)).text(), path === '/schemas' ? /salaries/ : /tax_id/);
  }
  await suite.cluster.weir(['acl', 'add', '--allow-principal', 'User:owner', '--operation', 'Describe', '--topic', 'salaries']);
  await shows(page, '/topics/own', /employee_tax_id/);
});

test('a message of 10 MB has a short preview and an identical download', async () => {
  const value = JSON.stringify({ data: randomBytes(5 << 20).toString('hex') });
  await createTopic('large', [batch([{ value }]), batch([{ value: 'small' }])]);
  const page = await suite.open();
  assert.match(await list(page, '/topics/large'), /2 records/);
  assert((await page.content()).length < 20_000);
  await shows(page, '/topics/large/messages/0/0', /Only the first 32/);
  assert((await page.content()).length < 50_000);
  const [download] = await Promise.all([page.waitForEvent('download'), page.getByText('Download value').click()]);
  assert(fs.readFileSync(await download.path()).equals(Buffer.from(value)));
});

test('null, empty, binary, invalid UTF-8 and repeated headers are told apart, and markup is text', async () => {
  await createTopic('odd', [batch(ODD_MESSAGES)]);
  const page = await suite.open();
  await list(page, '/topics/odd?from=oldest');
  // Puts the framed labels in brackets.
  const texts = (selector) => page.locator(selector).evaluateAll((cells) => cells.map((cell) => {
    const copy = cell.cloneNode(true);
    for (const label of copy.querySelectorAll('.control')) label.replaceWith(`[${label.textContent}]`);
    return copy.textContent;
  }));
  const values = ['[null]', '[empty]', 'null', 'caf[0xE9] au lait', '[hex] 01 02 fe', `{"${MARKUP}": "a[U+202E]b"}`];
  assert.deepEqual(await texts('#rows .value'), values);
  assert.deepEqual((await texts('#rows .key')).slice(0, 4), ['[hex] 00 ff', '[empty]', MARKUP, '[null]']);
  await openRow(page, 0);
  assert.deepEqual(await texts('.headers > *'), ['h', 'one', 'h', '[empty]', 'h', '[null]', MARKUP, '[hex] 00 01']);
  await assertAccessible(page, 'message');
  assert.match(await follow(page, 'Find this key'), /1 found/);
});

test('a key is searched in one of 64 partitions, with progress, a limit and a stop button', async () => {
  await createTopic('wide', [], 64);
  await suite.cluster.kcat(['-P', '-t', 'wide', '-Xpartitioner=murmur2', '-k', 'needle'], 'in its partition');
  const page = await suite.open('admin', { origins: [suite.cluster.nodes[1].url] });
  await list(page, '/topics/wide');
  const [partition] = (await column(page, 'partition')).map(Number);
  await produce(suite.cluster, 'wide', batch([{ key: 'needle', value: 'elsewhere' }]), (partition + 1) % 64);
  const hay = batch(range(100).map(() => ({ key: 'hay', value: 'x'.repeat(11_000) })));
  await Promise.all(range(2).map(() => produce(suite.cluster, 'wide', hay, partition)));

  const progress = await list(page, '/topics/wide?key=needle&limit=1', 'LimitReached');
  assert.match(progress, /0 found\s+100 of 201 offsets searched .* limit 1.0 MB/);
  assert.equal(await page.locator('progress').getAttribute('value'), '100');
  // The next step gets no response, so the search is still running when it is stopped.
  await page.route('**/topics/wide', () => {}, { times: 1 });
  await Promise.all([page.waitForRequest('**/topics/wide'), press(page, 'Continue')]);
  await Promise.all([page.waitForEvent('requestfailed'), press(page, 'Stop')]);
  assert.equal(await reaches(page, 'LimitReached'), progress);
  await page.unrouteAll();
  await press(page, 'Continue');
  await page.locator('#progress', { hasText: '200 of 201' }).waitFor();

  // Another node can continue after the tab is closed, because the link holds the whole state of the search.
  const next = await page.locator('#progress').getAttribute('data-next');
  const tab = await page.context().newPage();
  await page.close();
  assert.match(await list(tab, suite.cluster.nodes[1].url + next), /1 found\s+201 of 201/);
  assert.deepEqual(await column(tab, 'value'), ['in its partition']);
  assert.match(await list(tab, '/topics/wide?key=needle&partition=all'), /2 found/);
});

test('02:30 when clocks change names its zone, and its link means the same moment everywhere', async () => {
  const at = (time) => batch([{ value: time }], Date.parse(`2025-10-26T${time}Z`));
  await createTopic('night', ['00:29', '00:30', '01:30'].map(at));
  const openIn = (timezoneId) => suite.open('admin', { timezoneId });
  const [berlin, tokyo] = await Promise.all(['Europe/Berlin', 'Asia/Tokyo'].map(openIn));
  const times = (page) => reaches(page, 'Finished').then(() => column(page, 'time'));
  await list(berlin, '/topics/night');
  assert.match(await submit(berlin, 'Search', { From: '2025-10-26 02:30' }), /occurs twice in Europe\/Berlin/);
  assert.deepEqual(await times(berlin), ['2025-10-26 02:30:00.000 CEST', '2025-10-26 02:30:00.000 CET']);
  await tokyo.goto(berlin.url());
  assert.deepEqual(await times(tokyo), ['2025-10-26 09:30:00.000 JST', '2025-10-26 10:30:00.000 JST']);
  await follow(berlin, /CET instead/);
  assert.deepEqual(await times(berlin), ['2025-10-26 02:30:00.000 CET']);
  assert.match(await submit(berlin, 'Search', { From: '1h' }), /0 records/);
  assert.match(berlin.url(), /from=\d{4}-/);
});

test('messages of open and aborted transactions are shown only on request', async () => {
  await createTopic('pending', [batch([{ value: 'committed' }])]);
  const transaction = ['-Xtransactional.id=open', '-Xtransaction.timeout.ms=600000', '-m', '90'];
  const producer = suite.cluster.background('kcat', ['-P', '-t', 'pending', ...transaction]);
  // kcat reads its input in blocks.
  producer.stdin.write(`undecided\n${' '.repeat(100_000)}`);
  const page = await suite.open();
  assert.doesNotMatch(await shows(page, '/topics/pending', /follow an open transaction/), /undecided/);
  await shows(page, '/topics/pending?uncommitted=on', /open transaction\s+null\s+undecided/);
  await suite.cluster.weir(['transaction', 'abort', 'open']);
  assert.match(await list(page, '/topics/pending'), /1 record/);
  await shows(page, '/topics/pending/messages/0/1', /aborted Consumers/);
  await shows(page, '/topics/pending?uncommitted=on&text=undecided', /aborted\s+null\s+undecided/);
  await createTopic('revived');
  assert.match(await submit(page, 'Copy to a topic', { 'Select all': true }), /1 record of aborted or open/);
  assert.match(await submit(page, 'Copy', { 'Target topic': 'revived' }), /Nothing was copied/);
  assert.match(await submit(page, 'Copy', { 'Also copy uncommitted records': true }), /Copied 1 record/);
});

test('seven tabs tail 50,000 messages a second, count the skipped ones, and keep their memory flat', async (t) => {
  const seconds = isLong ? Number(process.env.TAIL_SECONDS ?? 600) : 1;
  await createTopic('busy', [batch([{ value: 'before the tail' }])], 5);
  const first = await suite.open();
  const tabs = [first, ...(await Promise.all(range(6).map(() => first.context().newPage())))];
  await Promise.all(tabs.map((tab) => list(tab, '/topics/busy?tail=on', 'Tailing')));
  const [records, began, memory] = [batch(range(10_000).map((id) => ({ value: `event ${id}` }))), Date.now(), []];
  const heap = await first.context().newCDPSession(first);
  for (const second of range(seconds)) {
    await sleep(Math.max(0, began + second * 1000 - Date.now()));
    await Promise.all(range(5).map((partition) => produce(suite.cluster, 'busy', records, partition)));
    if (!isLong || second % 10 > 0) continue;
    await heap.send('HeapProfiler.collectGarbage');
    const elements = (await heap.send('Memory.getDOMCounters')).nodes;
    memory.push({ node: suite.cluster.nodes[0].usage().memoryBytes, tab: elements });
  }
  await produce(suite.cluster, 'busy', batch([{ value: 'the last one' }]));
  for (const tab of tabs) {
    await eventually(async () => {
      const [received, skipped] = (await reaches(tab, 'Tailing')).replaceAll(',', '').match(/\d+/g).map(Number);
      assert.deepEqual([received + skipped, skipped > 0], [seconds * 50_000 + 1, true]);
    });
    assert((await tab.locator('#rows tr').count()) <= 200);
  }
  if (isLong) {
    const [early, late] = [memory[Math.floor(memory.length / 4)], memory.at(-1)];
    t.diagnostic(JSON.stringify({ early, late, seconds: (Date.now() - began) / 1000 }));
    assert(late.node < early.node + (32 << 20) && late.tab < early.tab * 2);
  }
  await press(first, 'Stop');
  await produce(suite.cluster, 'busy', batch([{ value: 'during the pause' }]));
  await tabs[1].getByText('during the pause').waitFor();
  assert.equal(await first.getByText('during the pause').count(), 0);
  const kept = await column(first, 'offset');
  await openRow(first, 0);
  await follow(first, 'Open as a page');
  await first.goBack();
  await first.locator('#activity', { hasText: 'Stopped' }).waitFor();
  assert.deepEqual(await column(first, 'offset'), kept);
  await press(first, 'Continue');
  await first.getByText('during the pause').waitFor();
});

test('a message is produced from text, hex or null', async () => {
  await createTopic('written');
  const page = await suite.open();
  await list(page, '/topics/written');
  await follow(page, 'Produce a record');
  const format = (name) => ({ 'Format of the value': [name] });
  assert.match(await submit(page, 'Produce', { Value: '{\né', Headers: 'a=1\na', ...format('json') }), /not a JSON/);
  await assertAccessible(page, 'produce');
  const binary = { Key: 'hex:ff', Value: '00 ff', ...format('hex') };
  for (const fields of [format('text'), binary, { Key: 'k', ...format('null') }]) {
    assert.match(await submit(page, 'Produce', fields), /Produced the record/);
    await page.goto('/topics/written/produce');
  }
  assert.deepEqual(await consume('written'), [
    { key: null, value: '{\né', headers: [['a', '1'], ['a', null]] },
    { key: { base64: '/w==' }, value: { base64: 'AP8=' }, headers: [] },
    { key: 'k', value: null, headers: [] },
  ]);
});

test('producing and copying ask first if the key is in another partition or the values have a schema', async () => {
  await createTopic('keyed', [], 4);
  // Kafka's Java client sends this key to partition 2.
  await produce(suite.cluster, 'keyed', batch([{ key: 'foobar', value: hex('0000000001 02') }]), 1);
  await createTopic('plain', [batch([{ key: 'foobar', value: 'text' }])]);
  const page = await suite.open();
  const send = (fields) => shows(page, '/topics/keyed/produce', /Format/).then(() => submit(page, 'Produce', fields));
  const tombstone = { Key: 'foobar', 'Format of the value': ['null'] };
  assert.match(await send(tombstone), /Nothing has been produced[^]*in partition 1, but .* to partition 2/);
  await assertAccessible(page, 'produce-warning');
  await shows(page, '/topics/plain/copy?message=0-0', /1 record selected/);
  assert.match(await submit(page, 'Copy', { 'Target topic': 'keyed' }), /have a schema id[^]*in partition 1/);
  assert.match(await send({ ...tombstone, Partition: '1' }), /Produced the record to partition 1/);
  assert.match(await send({ Value: '{"id":1}' }), /1 of the 1 newest values have a schema id/);
  assert.equal((await consume('keyed')).length, 2);
  assert.match(await submit(page, 'Produce anyway'), /Produced the record/);
});

test('a message with an old timestamp does not hide the newest ones', async () => {
  await createTopic('late', [], 2);
  const many = (value, ageMs) => batch(range(60).map(() => ({ value })), Date.now() - ageMs);
  await produce(suite.cluster, 'late', many('old', 3_600_000), 1);
  for (const records of [many('fresh', 0), batch([{ value: 'replayed' }], 1)]) {
    await produce(suite.cluster, 'late', records);
  }
  const page = await suite.open();
  await eventually(async () => {
    await list(page, '/topics/late', 'PageFull');
    assert.deepEqual(await column(page, 'value'), ['replayed', ...range(49).map(() => 'fresh')]);
  });
});

test('copies have identical keys, values and headers, and headers can be left out', async () => {
  await createTopic('originals', [batch(ODD_MESSAGES.slice(0, 2)), batch(ODD_MESSAGES.slice(2))]);
  await createTopic('copies');
  const page = await suite.open();
  await list(page, '/topics/copies');
  await list(page, '/topics/originals');
  await submit(page, 'Copy to a topic', { 'Select all': true });
  assert.match(await submit(page, 'Copy', { 'Target topic': 'absent' }), /Copied 0 of 6.*does not exist/);
  assert.match(await submit(page, 'Copy', { 'Target topic': 'copies' }), /Copied 6 records to copies/);
  await page.goto('/topics/originals/messages/0/0');
  await follow(page, 'Copy to a topic');
  await submit(page, 'Copy', { 'Target topic': 'copies', Headers: ['none'] });
  const originals = await consume('originals');
  assert.deepEqual(await consume('copies'), [...originals, { ...originals[0], headers: [] }]);
});

test('dead letters return to their source partition, even if they only point to the original', async () => {
  const original = { key: 'k', value: 'failed', headers: [['trace', '1']] };
  const origin = (prefix) => [[`${prefix}topic`, 'jobs'], [`${prefix}partition`, '1'], [`${prefix}offset`, '0']];
  const whole = { ...original, value: 'whole', headers: [...original.headers, ...origin('__connect.errors.')] };
  await createTopic('jobs', [], 3);
  await produce(suite.cluster, 'jobs', batch([original]), 1);
  await createTopic('dlq.jobs', [batch([whole, { headers: origin('__dlq.errors.') }])]);
  const page = await suite.open();
  await list(page, '/topics/dlq.jobs');
  assert.match(await submit(page, 'Copy to a topic', { 'Select all': true }), /2 records to jobs/);
  await assertAccessible(page, 'copy');
  assert.match(await submit(page, 'Copy back'), /Copied 2 records/);
  assert.deepEqual(await consume('jobs', '--partition=1'), [original, { ...original, value: 'whole' }, original]);
});

// This test is the last, because it stops a node.
test('a partition that cannot be read is named, and the others are shown', async () => {
  await createTopic('spread', [], 3);
  await Promise.all(range(3).map((partition) => produce(suite.cluster, 'spread', batch([{}]), partition)));
  const page = await suite.open();
  assert.match(await list(page, '/topics/spread'), /3 records/);
  await suite.cluster.nodes[2].kill();
  await shows(page, '/topics/spread', /Partition \d: [^]*2 records\s+Incomplete/);
});
