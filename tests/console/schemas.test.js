// The pages for subjects, versions and their differences.
const { column, list, topics } = require('./messages_support');
const { Cluster, assert, assertAccessible, setUp, shows, test } = require('./support');
const { choose, follow, submit } = require('./support/forms');
const { batch, hex } = require('./support/producer');
const { builtInRegistry, record, startRegistry } = require('./support/registry');

const { callRegistry, clusterOptions, register } = builtInRegistry();
const suite = setUp(clusterOptions);
const { createTopic } = topics(suite);

const texts = (page, selector) => page.locator(selector).allInnerTexts();
const statusOf = async (page, path) => (await page.goto(path)).status();

test('an empty registry says so, and the form registers only compatible schemas', async () => {
  const page = await suite.open();
  await shows(page, '/schemas', /No subjects/);
  await follow(page, 'Register schema');
  const check = (fields) => submit(page, 'Check compatibility', fields);
  const bill = (fields) => JSON.stringify(record('Bill', fields));
  await check({ Subject: 'bills-value', Schema: '{"type":' });
  assert.match(await page.getByRole('alert').innerText(), /invalid/i);
  assert.match(await check({ Schema: bill({ total: 'int' }) }), /is compatible/);
  assert.deepEqual(await callRegistry('GET', '/subjects'), []);
  assert.match(await submit(page, 'Register'), /Registered the schema with the id 1[^]*"total"/);
  await follow(page, 'New version');
  assert.match(await check({ Schema: bill({ total: 'int', payer: 'string' }) }), /not compatible[^]*payer/);
  assert.equal(await page.getByRole('button', { name: 'Register' }).count(), 0);
  await assertAccessible(page, 'schema-register');
  await check({ Schema: bill({ total: 'long' }) });
  assert.match(await submit(page, 'Register'), /Version\s+2\s+latest/);
  await choose(page, 'Change compatibility');
  assert.match(await submit(page, 'Save', { 'Compatibility level': ['FULL'] }), /Saved/);
  assert.equal((await callRegistry('GET', '/config/bills-value')).compatibilityLevel, 'FULL');
  await callRegistry('PUT', '/config/bills-value', { normalize: true });
  await choose(page, 'Change compatibility');
  await submit(page, 'Save', { 'Compatibility level': [''] });
  assert.deepEqual(await callRegistry('GET', '/config/bills-value'), { normalize: true, compatibilityLevel: 'BACKWARD' });
});

test('the topic of the registry is marked, and cannot be deleted or emptied', async () => {
  await register('kept-value', record('Kept', {}));
  const page = await suite.open();
  await shows(page, '/topics', /_schemas\s+schema registry/);
  await follow(page, '_schemas');
  assert.doesNotMatch(await page.locator('.heading').textContent(), /Produce|Empty|Delete/);
  for (const view of ['delete', 'empty']) {
    await shows(page, `/topics/_schemas/${view}`, /belongs to the schema registry and contains all schemas.*--force/);
    assert.equal(await page.locator('main form').count(), 0);
  }
});

test('the sample of a schema in each format can be produced', async () => {
  const json = { type: 'object', required: ['seats'], properties: { seats: { type: 'integer', minimum: 3 } } };
  const page = await suite.open();
  for (const [topic, schema, more] of [
    ['trains', record('Train', { seats: 'long', line: 'string' })],
    ['ships', 'message Ship { int32 seats = 1; }'],
    ['buses', json, { schemaType: 'JSON' }],
  ]) {
    await createTopic(topic);
    await register(`${topic}-value`, schema, more);
    await shows(page, `/schemas/subjects/${topic}-value/sample`, /"seats": \d/);
    if (more) await assertAccessible(page, 'schema-sample');
    await follow(page, 'Edit and produce it');
    assert.match(await submit(page, 'Produce'), /at offset 0[^]*"seats"/);
  }
  await page.goto('/topics/trains/produce');
  await submit(page, 'Fill in a sample', { Key: 'kept' });
  await assertAccessible(page, 'produce-sample');
  assert.match(await submit(page, 'Produce'), /at offset 1(?=[^]*kept)[^]*"line"/);
});

test('a subject shows its versions, differences, references and topic', async () => {
  await createTopic('orders');
  await register('shop/state.proto', 'enum State { NEW = 0; }');
  const references = [{ name: 'state.proto', subject: 'shop/state.proto', version: 1 }];
  const order = (fields) => `import "state.proto"; message Order { int64 id = 1; State state = 2; ${fields} }`;
  await register('orders-value', order('string note = 3;'), { references });
  const id = await register('orders-value', order('string email = 4;'), { references });
  const page = await suite.open();
  await shows(page, '/schemas', new RegExp(`orders-value\\s+Protobuf\\s+2\\s+${id}`));
  await assertAccessible(page, 'schemas');
  assert.match(await follow(page, 'orders-value'), /BACKWARD \(inherited\)\s+Topic\s+orders[^]*string email = 4/);
  await assertAccessible(page, 'schema-subject');
  assert.match(await follow(page, 'Version 1'), /string note = 3/);
  assert.match(await follow(page, 'Changes'), /1 line added, 1 removed/);
  assert.match((await texts(page, '.removed, .added')).join(), /-\s+string note = 3;[^]*\+\s+string email = 4;/);
  await assertAccessible(page, 'schema-differences');
  assert.match(await submit(page, 'Compare', { From: ['2'] }), /No differences/);
  await follow(page, 'Schema');
  assert.match(await follow(page, 'shop/state.proto'), /enum State[^]*Referenced by\s+orders-value version 1/);
  const { guid } = await callRegistry('GET', '/subjects/orders-value/versions/2');
  for (const given of [String(id), guid]) {
    await page.goto('/schemas');
    assert.match(await submit(page, 'Find', { 'Schema id or GUID': given }), /email[^]*Used by\s+orders-value version 2/);
  }
  await assertAccessible(page, 'schema-by-id');
  const wrong = ['ids/9999', 'ids/x', 'subjects/none', 'subjects/orders-value?version=9', 'subjects/orders-value?version=x'];
  const statuses = [];
  for (const path of wrong) statuses.push(await statusOf(page, `/schemas/${path}`));
  assert.deepEqual(statuses, [404, 400, 404, 404, 400]);
});

test('names and schemas that look like HTML or a path stay text, also when they are deleted', async () => {
  const markup = '<img src=x onerror=alert(1)>';
  const subject = `../a/b?c=%2F#${markup}`;
  for (const version of [1, 2]) await register(subject, { ...record('Odd', {}), doc: `</pre>${markup}${version}` });
  const page = await suite.open();
  const assertText = async (text) => {
    assert(text.includes(`</pre>${markup}2`), text);
    assert.deepEqual([await page.locator('h1').innerText(), await page.locator('main img').count()], [subject, 0]);
  };
  await shows(page, '/schemas', /onerror/);
  await assertText(await follow(page, subject));
  await assertText(await follow(page, 'Differences'));
  const confirmation = { [`Type ${subject} to confirm`]: subject };
  await choose(page, 'Delete subject');
  assert.match(await submit(page, 'Delete', confirmation), /Soft-deleted \.\./);
  assert.equal(await page.getByRole('link', { name: subject }).count(), 0);
  await follow(page, 'Soft-deleted');
  await assertText(await follow(page, subject));
  await choose(page, 'Delete subject');
  assert.match(await submit(page, 'Delete', { ...confirmation, 'Delete permanently': true }), /Permanently deleted/);
  assert.match(await follow(page, 'Soft-deleted'), /No subject is soft-deleted/);
});

test('a user sees only the subjects of permitted topics, and cannot change them without the permission', async () => {
  await createTopic('own');
  await register('own-value', record('Own', {}));
  const id = await register('salaries-value', record('Salary', { tax_id: 'string' }));
  await suite.cluster.addUser('reader', ['--operation', 'Read', '--topic', 'own']);
  const page = await suite.open('reader');
  await shows(page, '/schemas', /own-value/);
  assert.deepEqual(await texts(page, 'main tbody tr > :first-child'), ['own-value']);
  await follow(page, 'own-value');
  assert.doesNotMatch(await page.locator('main').textContent(), /New version|Delete|Change compatibility/);
  for (const path of [`ids/${id}`, 'subjects/salaries-value', 'subjects/salaries-value/differences']) {
    assert.equal(await statusOf(page, `/schemas/${path}`), 403, path);
    assert.doesNotMatch(await page.content(), /tax_id/);
  }
  await page.goto('/schemas/subjects/own-value/delete');
  await submit(page, 'Delete', { 'Type own-value to confirm': 'own-value' });
  assert.match(await page.getByRole('alert').innerText(), /^You need the DELETE permission on the topic own\.$/);
  await shows(page, `/schemas/ids/${id}`, /You need the DESCRIBE permission on a topic that uses this schema/);
  await shows(page, '/schemas/compatibility', /To change it, you need the ALTER_CONFIGS permission on the cluster/);
  assert.equal(await page.getByRole('button', { name: 'Save' }).count(), 0);
  assert.deepEqual(await callRegistry('GET', '/subjects/own-value/versions'), [1]);
});

test('all formats are decoded with a GUID in a header, and link to their schema', async () => {
  const cases = [
    ['avro', record('Note', { text: 'string' }), {}, '', hex('0261')],
    ['protobuf', 'message Other {} message Note { string text = 1; }', {}, '0202', hex('0a0161')],
    ['json', { title: 'Note', type: 'object' }, { schemaType: 'JSON' }, '', '{"text":"a"}'],
  ];
  const messages = [];
  for (const [subject, source, more, indexes, value] of cases) {
    await register(subject, source, more);
    const { guid } = await callRegistry('GET', `/subjects/${subject}/versions/1`);
    messages.push({ value, headers: [['__value_schema_id', hex(`01${guid.replaceAll('-', '')}${indexes}`)]] });
  }
  await createTopic('notes', [batch(messages)]);
  const page = await suite.open();
  await list(page, '/topics/notes?from=oldest');
  assert.deepEqual(await column(page, 'value'), cases.map(() => '{"text": "a"}'));
  const links = await page.locator('.format a').evaluateAll((all) => all.map((link) => link.href));
  for (const [index, [subject]] of cases.entries()) await shows(page, links[index], new RegExp(`Used by\\s+${subject} `));
});

test('an external registry is only read, and a cluster without a registry says how to get one', async (context) => {
  const open = async (settings) => {
    const cluster = await Cluster.start({ secured: false, brokers: 1, settings });
    context.after(() => cluster.stop());
    return suite.browser.open(cluster.nodes[0].url);
  };
  await shows(await open([]), '/schemas', /has no schema registry[^]*weir\.registry\.address/);
  const page = await open((await startRegistry()).settings);
  assert.doesNotMatch(await shows(page, '/schemas', /salaries-value\s+Protobuf\s+1\s+4/), /Register schema/);
  assert.match(await follow(page, 'salaries-value'), /employee_tax_id/);
  assert.doesNotMatch(await page.locator('main').textContent(), /New version|Delete/);
  await shows(page, '/schemas/subjects/salaries-value/delete', /only reads an external registry/);
});
