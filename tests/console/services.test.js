// The form of a delivery, the pages of functions and streams, and the menu.
const { once } = require('node:events');
const fs = require('node:fs');
const http = require('node:http');
const { assert, assertAccessible, eventually, freePort, isLong, run, setUp, shows, test } = require('./support');
const { choose, follow, submit } = require('./support/forms');

const SECRET = 'a-token-of-this-test';
// Fails every call of Lambda's Runtime API.
const HANDLER = `for (;;) {
  const api = 'http://' + process.env.AWS_LAMBDA_RUNTIME_API + '/2018-06-01/runtime/invocation/';
  const call = await fetch(api + 'next');
  await call.text();
  const body = JSON.stringify({ errorType: 'KeyError', errorMessage: 'no <img> here' });
  await fetch(api + call.headers.get('lambda-runtime-aws-request-id') + '/error', { method: 'POST', body });
}`;

const received = [];
const server = http.createServer(async (request, response) => {
  received.push(`${request.headers.authorization} ${(await request.toArray()).join('')}`);
  response.end('{}');
});
let endpoint;
let awsAddress;

async function clusterOptions() {
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  endpoint = `http://127.0.0.1:${server.address().port}`;
  awsAddress = `127.0.0.1:${await freePort()}`;
  const settings = [
    'weir.delivery.allowed.destinations=loopback,file://{dir}/lake/',
    `weir.aws.address=${awsAddress}`,
    'weir.aws.security.protocol=PLAINTEXT',
    'weir.console.cluster.name=production in eu-central-1',
  ];
  return { brokers: 1, settings };
}

const suite = setUp(clusterOptions, async (cluster) => {
  fs.mkdirSync(cluster.file('lake'));
  await cluster.addUser('stranger', ['--operation', 'describe', '--group', 'other', '--topic', 'other']);
  await weir('produce orders', '{"id":1,"city":"<img>","total":9.5}\n{"id":2,"city":"Lisbon","total":20.25}\nnot JSON\n');
});

const weir = (line, input) => suite.cluster.weir(line.split(' '), input);
const field = (page, label) => page.getByLabel(label, { exact: true });

// Fills in fields, and presses a button whose result appears in place.
async function attempt(page, name, fields = {}) {
  for (const [label, value] of Object.entries(fields)) await field(page, label).fill(value);
  await page.getByRole('button', { name, exact: true }).click();
  return page.locator('#preview:not([aria-busy])').innerText();
}

test('the form previews the rows, stores nothing before it is saved, and creates the delivery', async () => {
  const page = await suite.open();
  await page.goto('/topics/orders');
  await choose(page, 'Create a delivery');
  await assertAccessible(page, 'delivery-kinds');
  await follow(page, 'Objects');
  await field(page, 'format').selectOption('parquet');
  const to = `file://${suite.cluster.dir}/lake/orders`;
  assert.match(await attempt(page, 'Preview', { Name: 'new', to }), /passed its test[^]*would skip 3 stored records/);
  assert.match(await attempt(page, 'Preview', { interval: 'soon' }), /^interval: /);
  await page.getByText('Batches, tasks and rejections').click();
  const jq = '{id, total,\n place: "in \\(.city)"}';
  const rows = await attempt(page, 'Preview', { 'Start at': '1h', interval: '1', 'batch.bytes': '1MiB', jq });
  assert.match(rows, /"in <img>"[^]*"in Lisbon"[^]*rejected[^]*total\s+double/);
  await assertAccessible(page, 'delivery-form');
  assert.deepEqual(JSON.parse(await weir('delivery list -o json')), []);
  assert.match(await submit(page, 'Create delivery'), /Created the delivery[^]*batch.bytes\s+1048576/);
  await shows(page, '/deliveries/new', /2 records[^]*Last written to\s+\S+\.parquet/);
});

test('an edit changes only the edited fields, and a new topic needs a confirmed reset', async () => {
  const page = await suite.open();
  await page.goto('/deliveries/new/edit?set.tasks=3&others=a=1&from=earliest');
  assert.match(await submit(page, 'Save'), /already has these settings/);
  await follow(page, 'Edit');
  await weir('delivery alter new --interval 7s');
  assert.match(await submit(page, 'Save', { jq: '' }), /Changed the delivery[^]*interval\s+7s\s+to\s/);
  await weir('topic create returns');
  await follow(page, 'Edit');
  assert.match(await submit(page, 'Save', { topic: 'returns' }), /a change of topic needs a reset/);
  await page.getByText('Reset with this change').click();
  assert.match(await submit(page, 'Save', { 'Start at': 'earliest' }), /Type new to confirm/);
  assert.match(await submit(page, 'Save', { 'Type the name of the delivery to confirm': 'new' }), /Topic\s+returns/);
});

test('a secret outlasts previews, errors and edits, and no response contains it', async () => {
  const page = await suite.open();
  await page.goto('/delivery/new/http');
  const fields = { Name: 'hook', topic: 'orders', to: endpoint, interval: '1s', 'secret.token': SECRET };
  assert.match(await attempt(page, 'Preview', fields), /passed its test/);
  const [response, error] = await Promise.all([
    page.waitForResponse(/new\/http/),
    attempt(page, 'Create delivery', { jq: '.[' }),
  ]);
  assert.match(error, /jq/);
  assert(!(await response.text()).includes(SECRET));
  assert.match(await submit(page, 'Create delivery', { jq: '' }), /skips 3 stored records[^]*secret.token\s+hidden/);
  await follow(page, 'Edit');
  assert(!(await page.content()).includes(SECRET));
  await assertAccessible(page, 'delivery-edit');
  await submit(page, 'Save', { jq: '{edited: .id}' });
  await shows(page, '/deliveries/hook', /State\s+running/);
  await weir('produce orders', '{"id":4}\n');
  await eventually(() => assert(received.includes(`Bearer ${SECRET} [{"edited":4}]`), received.join('\n')));
  await follow(page, 'Edit');
  assert.match(await submit(page, 'Save', { to: `${endpoint}/other` }), /needs the secrets again/);
  assert.match(await submit(page, 'Save', { 'Delete secret.token': true }), /Changed the delivery(?![^]*secret.token)/);
});

test('functions of both kinds show their calls and errors', async () => {
  const page = await suite.open();
  await shows(page, '/functions', /No functions/);
  await follow(page, 'Create mapping');
  await submit(page, 'Create delivery', { Name: 'bill', topic: 'orders', to: `function+${endpoint}`, 'Start at': 'earliest' });
  const handler = [process.execPath, '--input-type=module', '--eval', HANDLER];
  suite.cluster.background('weir', ['function', 'run', 'enrich', '--topic', 'orders', '--from', 'earliest'], handler);
  await shows(page, '/functions', /bill\s+running\s+mapping\s+orders\s+0\s+1\s+0\s[^]*enrich\s+retrying\s+process/);
  await assertAccessible(page, 'functions');
  assert.match(await follow(page, 'enrich'), /is retrying.*no <img> here[^]*Errors\s+[1-9]/);
  await assertAccessible(page, 'function');
  const stranger = await suite.open('stranger');
  await shows(stranger, '/functions', /^(?![^]*Create)[^]*No functions/);
  assert.equal((await stranger.goto(page.url())).status(), 404);
});

test('a stream shows its shards and its fan-out consumers', async () => {
  await weir('user key create admin --id KEYOFTHISTEST0000000 --secret-file -', SECRET.repeat(2));
  const kinesis = (action, body) => eventually(() => run('curl', [
    '--silent', '--show-error', '--fail', '--noproxy', '*', '--aws-sigv4', 'aws:amz:us-east-1:kinesis',
    '--user', `KEYOFTHISTEST0000000:${SECRET.repeat(2)}`, '--header', `X-Amz-Target: Kinesis_20131202.${action}`,
    '--header', 'Content-Type: application/x-amz-json-1.1', '--data', JSON.stringify(body), `http://${awsAddress}/`,
  ]));
  const StreamARN = 'arn:aws:kinesis:us-east-1:000000000000:stream/taps';
  await kinesis('CreateStream', { StreamName: 'taps', ShardCount: 1 });
  await kinesis('RegisterStreamConsumer', { StreamARN, ConsumerName: 'dashboard' });
  await kinesis('SplitShard', { StreamARN, ShardToSplit: 'shardId-000000000000', NewStartingHashKey: `${2n ** 126n}` });
  const page = await suite.open();
  await shows(page, '/streams', /\b1 row[^]*taps\s+active\s+provisioned\s+2\s/);
  await assertAccessible(page, 'streams');
  assert.match(await follow(page, 'taps'), /01\s+open\s+0.0 to 25.0 %[^]*00\s+closed[^]*dashboard/);
  await assertAccessible(page, 'stream');
  await shows(page, '/topics/taps/delete', /taps is a Kinesis stream/);
  const stranger = await suite.open('stranger');
  await shows(stranger, '/streams', /No Kinesis streams/);
  assert.equal((await stranger.goto('/streams/taps')).status(), 403);
});

test('the overview has a tile for each service, and the menu has one line at 1,280 pixels', async () => {
  const page = await suite.open();
  await page.goto('/');
  await page.getByRole('link', { name: 'Streams: 1' }).waitFor();
  assert.match(await page.locator('.stats').innerText(), /Deliveries\s+3\s[^]*Functions\s+2\s+1 with problems/);
  await assertAccessible(page, 'overview-services');
  await page.setViewportSize({ width: 1280, height: 720 });
  // The widest of the common fonts.
  await page.evaluate(() => { document.body.style.fontFamily = 'DejaVu Sans, Verdana, sans-serif'; });
  assert((await page.locator('.top').boundingBox()).height < 50);
  assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  const menu = page.getByRole('navigation', { name: 'Main' });
  await menu.getByText('Cluster').click();
  await page.keyboard.press('Escape');
  assert.equal(await menu.getByText('Balancer').isVisible(), false);
  await menu.getByText('Services').click();
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/menu.png` });
  await menu.getByText('Functions').click();
  await page.waitForURL(/functions/);
});

// A group counts as stopped only after a minute.
test('the overview does not advise deleting the group of a paused delivery', { skip: !isLong }, async () => {
  const page = await suite.open();
  await weir('delivery pause new');
  await weir('produce returns', '{}\n');
  await weir('group reset-offsets abandoned --topic returns --to-earliest --execute');
  await shows(page, '/groups', /weir.delivery.new\s+delivery\s+1\s+stopped/);
  await shows(page, '/', /Groups without members have unread records: 1\s/);
  assert.doesNotMatch(await page.locator('main').textContent(), /weir.delivery.new/);
});
