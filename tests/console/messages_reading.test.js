// Opening, previewing, downloading and editing messages, and their schemas in the built-in registry.
const { column, download, list, openRow, press, range, reaches, topics } = require('./messages_support');
const { assert, assertAccessible, eventually, setUp, shows, test } = require('./support');
const { follow, submit } = require('./support/forms');
const { batch, hex, produce } = require('./support/producer');
const { builtInRegistry, record } = require('./support/registry');

const { callRegistry, clusterOptions, register } = builtInRegistry();
const suite = setUp(clusterOptions);
const { consume, createTopic } = topics(suite);

const framed = (id, digits) => hex(`00${id.toString(16).padStart(8, '0')}${digits}`);
const values = (all) => batch(all.map((value) => ({ value })));
const texts = (page, selector) => page.locator(selector).allInnerTexts();

test('a message opens inside the list, folds, is copied, and leads to its neighbours', async () => {
  const change = (id) => ({
    key: `customer-${id}`,
    value: `{"before":null,"after":{"id":${id},"email":"c${id}@example.com","tags":["new",{}]},"op":"c"}`,
    headers: [['trace', `t${id}`]],
  });
  await createTopic('changes', [batch(range(52).map(change), 1_700_000_000_123)]);
  const page = await suite.open('admin', { permissions: ['clipboard-read', 'clipboard-write'] });
  await list(page, '/topics/changes', 'PageFull');
  assert.equal((await column(page, 'time'))[0], '2023-11-14 22:13:20.123 UTC');
  for (const [width, height, rows] of [[375, 667, 1], [1400, 900, 15]]) {
    await page.setViewportSize({ width, height });
    const box = await page.locator('#rows .value').nth(rows - 1).boundingBox();
    assert(box.y + box.height <= height, `${rows} messages need ${box.y + box.height} pixels at a width of ${width}`);
  }
  await page.locator('#rows .value').nth(1).click();
  const shownId = (id) => page.locator('.opened #value', { hasText: `"id": ${id},` }).waitFor();
  await shownId(50);
  await page.getByRole('button', { name: 'Members' }).nth(2).click();
  assert.doesNotMatch(await page.locator('#value').innerText(), /"new"/);
  for (const [button, expected] of [
    ['Copy as JSON', { partition: 0, offset: 50, timestamp: 1_700_000_000_123, ...change(50), value: JSON.parse(change(50).value) }],
    ['Copy value', JSON.parse(change(50).value)],
  ]) {
    await press(page, button);
    await eventually(async () => assert.deepEqual(JSON.parse(await page.evaluate('navigator.clipboard.readText()')), expected));
  }
  await press(page, 'Previous');
  await shownId(51);
  assert(await page.getByRole('button', { name: 'Previous' }).isDisabled());
  await openRow(page, 49);
  await press(page, 'Next');
  await shownId(1);
  await page.getByRole('link', { name: 'Hex', exact: true }).click();
  await page.locator('.opened #value', { hasText: '00000000' }).waitFor();
  assert.equal((await column(page, 'offset')).length, 52);
  await follow(page, 'Open as a page');
  assert.match(await follow(page, 'Previous'), /Record 0[^]*00000000/);
  assert.match(await follow(page, 'Previous'), /has no earlier record/);
  assert.match(await follow(page, 'Next'), /Record 1/);

  await list(page, '/topics/changes?until=3');
  await page.getByText('Options').click();
  await submit(page, 'Search', { 'Preview fields': 'op, after.email, after.tags' });
  assert.deepEqual((await column(page, 'preview')).slice(0, 3), ['"c"', '"c3@example.com"', '["new", {}]']);
  await openRow(page, 1);
  await assertAccessible(page, 'message-in-list');
  await page.locator('#rows .time a').nth(1).click();
  assert.equal(await page.locator('.opened').count(), 0);
  await follow(page, /^Remove Preview fields/);
  assert.equal((await column(page, 'value')).length, 4);
});

test('presets and the date picker fill From and Until', async () => {
  const times = [['old', Date.parse('2020-02-03T04:05:00Z')], ['earlier', Date.now() - 7.2e6], ['new', Date.now()]];
  await createTopic('times', times.map(([value, time]) => batch([{ value }], time)));
  const page = await suite.open();
  const shown = () => reaches(page, 'Finished').then(() => column(page, 'value'));
  const choose = async (field, preset) => {
    await page.getByLabel(`Choose ${field}`).click();
    await submit(page, preset);
    return shown();
  };
  await list(page, '/topics/times');
  assert.deepEqual(await choose('From', 'Last 24 hours'), ['earlier', 'new']);
  assert.deepEqual(await choose('Until', '1 hour ago'), ['earlier']);
  assert.match(page.url(), /until=\d{4}-/);
  assert.deepEqual(await choose('From', 'Newest'), ['earlier', 'old']);
  await page.getByLabel('Choose Until').click();
  await page.locator('.picker[open] input').fill('2020-02-03T04:05');
  await assertAccessible(page, 'date-picker');
  await submit(page, 'Search');
  assert.deepEqual(await shown(), ['old']);
});

test('types are named and linked, and dates, money, maps and deleted references are readable', async () => {
  const account = { account: 'string' };
  const logical = (type, logicalType, more) => ({ type, logicalType, ...more });
  await register('address', record('Address', { city: 'string' }));
  const references = [{ name: 'Address', subject: 'address', version: 1 }];
  const cases = [
    [record('Event', { event: [record('Opened', account), record('Closed', account)] }), '02 0241', '{"event": {"Closed": {"account": "A"}}}'],
    ['message Opened { string account = 1; } message Closed { string account = 1; }', '0202 0a0141', '{"account": "A"}'],
    [
      `import "google/type/money.proto"; import "confluent/type/decimal.proto";
       message Payment { google.type.Money amount = 1; confluent.type.Decimal rate = 2; }`,
      '00 0a070a034555521028 12060a0204d21802',
      '{"amount": "40 EUR", "rate": 12.34}',
    ],
    [
      `message Tagged { repeated .shop.Tagged.LabelsEntry labels = 1;
       message LabelsEntry { option map_entry = true; string key = 1; string value = 2; } }`,
      '00 0a0b0a03656e76120470726f64',
      '{"labels": {"env": "prod"}}',
    ],
    [
      record('Order', { day: logical('int', 'date'), wei: logical('bytes', 'decimal', { precision: 78, scale: 0 }) }),
      `aac502 2204${'00'.repeat(16)}`,
      '{"day": "2027-01-03", "wei": 1361129467683753853853498429727072845824}',
    ],
    [record('User', { address: 'Address' }), '08426f6e6e', '{"address": {"city": "Bonn"}}', { references }],
    [
      record('Row', {
        time: logical('int', 'time-millis'),
        price: record('io.debezium.data.VariableScaleDecimal', { scale: 'int', value: 'bytes' }),
      }),
      '8089e431 04 0601e240',
      '{"time": "14:30:00", "price": 1234.56}',
    ],
    [
      `import "google/type/date.proto"; import "google/protobuf/any.proto";
       message Due { google.type.Date day = 1; google.protobuf.Any note = 2; } message Note { string text = 1; }`,
      `00 0a0708eb0f10011803 12110a0a${Buffer.from('/shop.Note').toString('hex')}12030a0161`,
      '{"day": "2027-01-03", "note": {"@type": "/shop.Note", "text": "a"}}',
    ],
  ];
  const ids = [];
  for (const [index, [schema, , , more]] of cases.entries()) ids.push(await register(`case-${index}`, schema, more));
  for (const subject of ['case-5', 'address']) await callRegistry('DELETE', `/subjects/${subject}`);
  await createTopic('readable', [values(cases.map(([, digits], index) => framed(ids[index], digits)))]);
  const page = await suite.open();
  await list(page, '/topics/readable?from=oldest');
  assert.deepEqual(await column(page, 'value'), cases.map(([, , shown]) => shown));
  assert.deepEqual(await texts(page, '.format a'), ['Event', 'Closed', 'Payment', 'Tagged', 'Order', 'User', 'Row', 'Due']);
  const link = await page.getByRole('link', { name: 'Closed' }).getAttribute('href');
  assert.equal(link, `/schemas/ids/${ids[1]}?context=readable-value`);
  await assertAccessible(page, 'messages-with-schemas');
  assert.match(await list(page, '/topics/readable?path=labels.env=prod'), /1 found/);
});

test('an id is looked up in the context that has the subject of the topic', async () => {
  await register('visits-value', record('Visit', { page: 'int' }));
  assert.equal(await register(':.two:pay-value', record('Pay', { cents: 'int' })), 1);
  await createTopic('pay', [values([framed(1, '12')])]);
  const page = await suite.open();
  await list(page, '/topics/pay');
  assert.deepEqual(await column(page, 'value'), ['{"cents": 9}']);
  await page.goto(await page.locator('.format a').getAttribute('href'));
  assert.match(await page.locator('main').innerText(), /cents[^]*:\.two:pay-value/);
});

test('integer keys, ids in headers, large values and internal topics are decoded, or a format is selected', async () => {
  const id = await register('notes-value', record('Note', { text: 'string' }));
  const { guid } = await callRegistry('GET', '/subjects/notes-value/versions/1');
  const inHeader = (header) => ({ value: hex('0262'), headers: [['__value_schema_id', header]] });
  // Each key looks like another schema id.
  const keys = range(45).map((index) => (index + 1000) * 2 ** 24);
  await createTopic('notes', [batch([
    { value: Buffer.concat([framed(id, 'e0a712'), Buffer.from(`${'x'.repeat(149_997)}end`)]) },
    inHeader(framed(id, '')),
    inHeader(hex(`01${guid.replaceAll('-', '')}`)),
    ...keys.map((key) => ({ key: hex(key.toString(16).padStart(16, '0')), value: hex('3fc00000') })),
  ])]);
  const page = await suite.open();
  await list(page, '/topics/notes');
  assert.deepEqual((await column(page, 'key')).slice(0, 45), keys.map(String).reverse());
  assert.deepEqual((await column(page, 'value')).slice(45, 47), ['{"text": "b"}', '{"text": "b"}']);
  assert.doesNotMatch(await openRow(page, 47), /xend/);
  const [, decoded] = await download(page, page.getByText('Download the decoded value'));
  assert.equal(JSON.parse(decoded).text.length, 150_000);
  await page.getByText('Show up to').click();
  await page.locator('.opened', { hasText: 'xend' }).waitFor();
  await page.getByText('Options').click();
  await submit(page, 'Search', { 'Key format': ['hex'], 'Value format': ['float'] });
  assert.match(await openRow(page, 0), /1\.5[^]*00 00 00 04 14 00 00 00/);

  await suite.cluster.kcat(['-G', 'readers', '-e', '-q', '-Xauto.offset.reset=earliest', 'notes']);
  await shows(page, '/topics/__consumer_offsets?path=offset=48', /"group": "readers"[^]*OffsetCommitValue/);
});

test('a user sees a schema only while the registry allows it, although another user has loaded it', async () => {
  const id = await register('salaries-value', 'message Salary { string employee_tax_id = 1; }');
  await createTopic('own', [values([framed(id, '00')])]);
  await suite.cluster.addUser('owner', ['--operation', 'Read', '--topic', 'own']);
  await shows(await suite.open(), '/topics/own', /employee_tax_id/);
  const page = await suite.open('owner');
  const right = ['--allow-principal', 'User:owner', '--operation', 'Describe', '--topic', 'salaries'];
  const assertHidden = async () => {
    assert.doesNotMatch(await shows(page, '/topics/own/messages/0/0', /Not decoded with schema/), /Salary|tax_id/);
    assert.doesNotMatch(await (await page.request.get('/topics/own/export?as=jsonl')).text(), /tax_id/);
  };
  await assertHidden();
  await suite.cluster.weir(['acl', 'add', ...right]);
  await shows(page, '/topics/own', /employee_tax_id/);
  await suite.cluster.weir(['acl', 'remove', ...right]);
  await assertHidden();
});

test('a message is produced with the schema of its topic, and edited with its own', async () => {
  const keyId = await register('accounts-key', record('Key', { id: 'int' }));
  const types = 'message Opened { string account = 1; } message Closed { string account = 1;';
  const id = await register('accounts-value', `${types} }`);
  await createTopic('accounts');
  const page = await suite.open();
  await shows(page, '/topics/accounts/produce', /With a schema/);
  const fields = { Key: '{"id": 1}', Value: '{"acount": "A"}', 'Format of the value': [`schema:${id}:shop.Closed`] };
  assert.match(await submit(page, 'Produce', fields), /value does not match its schema.*acount/);
  assert.match(await submit(page, 'Produce', { Value: '{"account": "A"}', Headers: 'a=hex:ff' }), /Produced[^]*shop.Closed/);
  await register('accounts-value', `${types} string reason = 2; }`);
  await follow(page, 'Edit and produce again');
  await assertAccessible(page, 'produce-again');
  const edited = (await page.getByLabel('Value', { exact: true }).inputValue()).replace('"A"', '"B"');
  assert.match(await submit(page, 'Produce', { Value: edited }), /Produced the record/);
  const stored = await suite.cluster.kcat(['-C', '-t', 'accounts', '-e', '-q', '-f', '%k%s']);
  assert.deepEqual(stored, Buffer.concat(['41', '42'].flatMap((it) => [framed(keyId, '02'), framed(id, `0202 0a01${it}`)])));
  assert.deepEqual((await consume('accounts'))[1].headers, [['a', { base64: '/w==' }]]);
});

test('results and selections are downloaded as JSON lines, and as CSV without formulas', async () => {
  const odd = [
    { key: '=1+1', value: '{\n"n": -9223372036854775807, "t": "@SUM(A1)"}', headers: [['h', null]] },
    { key: hex('00ff'), value: 'a;-1+2\n"é"' },
  ];
  await createTopic('exported', [batch(odd, 1e12), values(['x'.repeat(40_000)]), values(range(1200).map((id) => `m${id}`))]);
  const page = await suite.open();
  const save = async (name) => {
    await page.getByText('Download', { exact: true }).click();
    return download(page, page.getByRole('button', { name }));
  };
  await list(page, '/topics/exported?from=oldest&fields=n,t', 'PageFull');
  const [name, text] = await save('JSON lines');
  const lines = text.trimEnd().split('\n');
  assert.deepEqual([name, lines.map((line) => JSON.parse(line).offset)], ['exported.jsonl', range(1203)]);
  const first = '"key":"=1+1","value":{"n":-9223372036854775807,"t":"@SUM(A1)"},"headers":[["h",null]]}';
  assert.equal(lines[0], `{"partition":0,"offset":0,"timestamp":1000000000000,${first}`);
  assert.deepEqual([JSON.parse(lines[1]).key, JSON.parse(lines[2]).value.length], [{ base64: 'AP8=' }, 40_000]);
  for (const offset of [0, 1]) await page.getByLabel(`Select offset ${offset} of`).check();
  assert.deepEqual((await save('CSV'))[1].split('\r\n'), [
    '\ufeffpartition,offset,transaction,time,key,value,headers,"n","t"',
    '0,0,,2001-09-09T01:46:40.000Z,"\'=1+1","{""n"":-9223372036854775807,""t"":""@SUM(A1)""}","[[""h"",null]]",' +
      '-9223372036854775807,"\'@SUM(A1)"',
    '0,1,,2001-09-09T01:46:40.000Z,hex:00ff,"a;\'-1+2\n""é""","[]",,',
    '',
  ]);
  await produce(suite.cluster, 'exported', values(range(9000).map(String)));
  await list(page, '/topics/exported', 'PageFull');
  const [cutName, cut] = await save('JSON lines');
  assert.deepEqual([cutName, cut.trimEnd().split('\n').length], ['exported-incomplete.jsonl', 10_000]);
});

test('the console and `weir consume --unpack-kpl` show the records of an intact KPL aggregate', async () => {
  const message = 'f3899ac2 0a01610a01621a0b08011a077b226e223a317d1a0508001a01781a0508001a01ff';
  const values = [hex(`${message} b68aad1951e8d0d4e05132e7d026f2dc`), hex(message)];
  await createTopic('packed', [batch(values.map((value) => ({ key: 'outer', value })))]);
  const page = await suite.open();
  await list(page, '/topics/packed?from=oldest');
  assert.match(await openRow(page, 0), /KPL aggregate.*"key": "b".*"n": 1.*"value": "x".*"base64": "\/w=="/s);
  const records = [['b', '{"n":1}'], ['a', 'x'], ['a', { base64: '/w==' }]];
  const expected = [...records, ['outer', { base64: values[1].toString('base64') }]];
  const read = async (...more) => (await consume('packed', '--unpack-kpl', ...more)).map((it) => [it.key, it.value]);
  assert.deepEqual(await read(), expected);
  for (const mode of ['--group=unpacking', '--share=sharing']) {
    assert.deepEqual([await read(mode, '--max=1'), await read(mode)], [records, expected.slice(3)]);
  }
});
