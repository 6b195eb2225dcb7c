// Who gets an answer from the console of a cluster without authentication.
const { once } = require('node:events');
const http = require('node:http');
const { assert, assertAccessible, eventually, freePort, setUp, shows, test } = require('./support');
const { startNginx } = require('./support/nginx');
const { REMOTE, request, statusOf } = require('./support/request');

const options = { secured: false, brokers: 1, controllers: 2, settings: ['weir.http.token=of-this-test'] };
const suite = setUp(options, (cluster) => cluster.weir(['topic', 'create', 'orders']));
const url = (path = '/topics') => suite.cluster.nodes[0].url + path;

test('the address in the log shows a first page below 100 KB', async () => {
  const [, address] = suite.cluster.nodes[0].log().match(/web console at (\S+)/);
  const page = await suite.browser.open(address);
  const bodies = [];
  page.on('response', (response) => bodies.push(response.body()));
  const response = await page.goto(address);
  // The body of a later update may be pending when the tab closes.
  page.removeAllListeners('response');
  assert.equal(response.status(), 200);
  const policy = response.headers()['content-security-policy'];
  assert.match(policy, /^default-src 'none'; script-src 'self'; style-src 'self';/);
  const bytes = Buffer.concat(await Promise.all(bodies)).length;
  assert(bodies.length >= 3 && bytes < 100_000, `${bytes} bytes`);
});

test('a controller without a broker shows the whole cluster', async () => {
  await shows(await suite.browser.open(suite.cluster.nodes[1].url), '/topics', /orders/);
});

test('the keyboard reaches the content, and preferences persist', async () => {
  const page = await suite.open(null, { timezoneId: 'Asia/Tokyo' });
  await page.goto('/nowhere');
  await page.goto('/preferences');
  assert.equal(await page.getByLabel('Time zone').inputValue(), 'Asia/Tokyo');
  await assertAccessible(page, 'preferences');
  for (const key of ['Tab', 'Enter', 'Tab', 'Tab', 'D', 'Tab', 'Enter']) await page.keyboard.press(key);
  await page.getByText('Saved the preferences').waitFor();
  assert.equal(await page.locator('html').getAttribute('data-theme'), 'dark');
});

test('a page updates itself, and says when it cannot', async () => {
  const page = await suite.open(null);
  await page.clock.install();
  await page.goto('/');
  const updatesTo = (selector, pattern) => eventually(async () => {
    await page.clock.fastForward(1000);
    assert.match(await page.locator(selector).textContent(), pattern);
  });
  await page.context().setOffline(true);
  await page.locator('h1').evaluate((heading) => heading.replaceChildren('outdated'));
  await page.clock.fastForward(10_000);
  await updatesTo('#stale', /Not updated since/);
  await page.context().setOffline(false);
  await page.clock.fastForward(10_000);
  await updatesTo('h1', /Overview/);
  await updatesTo('#stale', /^$/);
});

test('a foreign Host or Origin is refused on loopback', async () => {
  for (const headers of [{ host: 'rebound.example' }, { origin: 'http://127.0.0.1:1' }, { origin: 'null' }]) {
    assert.equal(await statusOf(url(), { headers }), 403);
    assert.equal(await statusOf(url('/preferences'), { headers, form: {} }), 403);
  }
  assert.equal(await statusOf(url(), { headers: { 'sec-fetch-site': 'same-site', 'sec-fetch-dest': 'image' } }), 403);
  assert.equal(await statusOf(url('/preferences'), { headers: { origin: url('') }, form: {} }), 303);
});

test('another site can link to the console but not submit a form', async () => {
  const target = url('/topics/orders/delete?confirmation=orders');
  const html = `<!doctype html><a href="${target}">Link</a><form method="post" action="${target}"><button>Go</button>`;
  const site = http.createServer((_, response) => response.end(html)).unref();
  await once(site.listen(0, '127.0.0.1'), 'listening');
  const page = await suite.browser.open(`http://127.0.0.1:${site.address().port}`, { origins: [target] });
  for (const [role, status] of [['link', 200], ['button', 403]]) {
    await page.goto('/');
    const [response] = await Promise.all([page.waitForResponse(target), page.getByRole(role).click()]);
    assert.equal(response.status(), status);
    await page.waitForURL(target);
  }
  assert.match(await suite.cluster.weir(['topic', 'list']), /orders/);
});

test('other machines and local proxies get no console', async (t) => {
  assert.equal(await statusOf(url(), { localAddress: REMOTE }), 404);
  for (const name of ['forwarded', 'via', 'x-real-ip', 'x-forwarded-for', 'x-forwarded-proto']) {
    assert.equal(await statusOf(url(), { headers: { [name]: 'https' } }), 404, name);
  }
  const location = `location / { proxy_pass ${url('')}; proxy_http_version 1.0; }`;
  assert.equal(await statusOf(await startNginx(t, suite.cluster, suite.cluster.nodes, location)), 404);
});

async function assertMonitoringWorks() {
  const from = (more) => ({ localAddress: REMOTE, headers: { host: 'any.example', via: 'proxy', ...more } });
  assert.equal(await statusOf(url('/healthz'), from()), 200);
  assert.equal(await statusOf(url('/metrics'), from()), 401);
  assert.equal(await statusOf(url('/metrics'), from({ authorization: 'Bearer of-this-test' })), 200);
}

test('metrics and probes ignore the rules of the console', assertMonitoringWorks);

async function restartWith(...settings) {
  suite.cluster.settings.push(...settings);
  const [node] = suite.cluster.nodes;
  await Promise.all([once(node.process, 'exit'), node.process.kill()]);
  await node.start();
}

test('HTTPS alone does not publish the console, but the setting does', async () => {
  const through = (host) => ({ localAddress: REMOTE, headers: { host, 'x-forwarded-proto': 'https' } });
  await restartWith(`weir.console.trusted.proxies=${REMOTE}`, 'weir.console.hosts=weir.example');
  assert.equal(await statusOf(url(), through('weir.example')), 404);
  await restartWith('weir.console.remote.access=anonymous');
  assert.match((await request(url(), through('weir.example'))).text, /orders/);
  assert.equal(await statusOf(url(), through('rebound.example')), 403);
});

test("one listener with SASL requires a log-in, and the brokers' own users are not accepted", async () => {
  const { ports } = suite.cluster.nodes[0];
  const listeners = `NODES://127.0.0.1:${ports.clients},CLIENTS://127.0.0.1:${await freePort()}`;
  const userOf = (name) => `listener.name.${name}.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.`
    + `PlainLoginModule required username="${name}" password="secret" user_${name}="secret";`;
  for (const protocol of ['PLAINTEXT', 'SASL_PLAINTEXT']) {
    await restartWith(
      `listeners=${listeners},CONTROLLER://127.0.0.1:${ports.controller}`,
      `advertised.listeners=${listeners}`,
      `listener.security.protocol.map=NODES:${protocol},CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT`,
      'inter.broker.listener.name=NODES',
      'sasl.enabled.mechanisms=PLAIN',
      'sasl.mechanism.inter.broker.protocol=PLAIN',
      ...['nodes', 'clients'].map(userOf),
    );
    assert.equal(await statusOf(url()), 401);
    assert.equal(await statusOf(url('/login'), { form: { user: 'clients', password: 'secret' } }), 303);
    assert.equal(await statusOf(url('/login'), { form: { user: 'nodes', password: 'secret' } }), 403);
  }
});

test('a setting disables the console', async () => {
  await restartWith('weir.console.enable=false');
  for (const path of ['/', '/login', '/assets/console.css']) assert.equal(await statusOf(url(path)), 404);
  await assertMonitoringWorks();
});
