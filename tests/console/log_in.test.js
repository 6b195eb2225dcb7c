// Log-in, sessions and permissions on a secured cluster: three brokers, and two controllers without a broker.
const fs = require('node:fs');
const { isDeepStrictEqual } = require('node:util');
const {
  PASSWORD, ROOT, WEIR, assert, assertAccessible, eventually, isLong, run, setUp, shows, test,
} = require('./support');
const { IdentityProvider } = require('./support/identity_provider');
const { startNginx } = require('./support/nginx');
const { REMOTE, request, statusOf } = require('./support/request');

const PROXY = '127.0.0.3';
const PLAIN = 'org.apache.kafka.common.security.plain.PlainLoginModule';
const provider = new IdentityProvider();

async function options() {
  await provider.start();
  const settings = [
    ...provider.settings,
    'sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN,OAUTHBEARER',
    `listener.name.clients.plain.sasl.jaas.config=${PLAIN} required user_paul="${PASSWORD}";`,
    'weir.audit.file={dir}/audit-{id}.log',
    'weir.console.cookie.domain=kafka.example',
    'weir.console.hosts=one.kafka.example',
    `weir.console.trusted.proxies=${PROXY}`,
  ];
  return { controllers: 2, settings };
}

const suite = setUp(options, async (cluster) => {
  // Each broker leads one partition with a message.
  for (const topic of ['orders', 'secret-wages']) {
    await cluster.weir(['topic', 'create', topic, '--partitions', '3']);
    for (const partition of [0, 1, 2]) await cluster.kcat(['-P', '-t', topic, `-p${partition}`], `first of ${topic}\n`);
  }
  await cluster.kcat(['-G', 'secret-payroll', '-Xauto.offset.reset=earliest', '-c1', 'secret-wages']);
  await cluster.addUser('ann');
  await cluster.weir(['acl', 'add', '--allow-principal', 'User:*', '--operation', 'read', '--topic', 'orders']);
  await run(WEIR, ['security', 'certificate', cluster.dir, 'carl']);
});

const node = (id) => suite.cluster.nodes[id - 1];
const plain = (id, path) => `http://127.0.0.1:${node(id).ports.http}${path}`;
const read = (name) => fs.readFileSync(suite.cluster.file(name));
const certificate = (name) => ({ cert: read(`${name}.pem`), key: read(`${name}.pem`) });
const credentials = (user, more) => ({ form: { user, password: PASSWORD, ...more } });

// Logs in without a browser, and returns the options for requests in that session.
function session(user, id = 1) {
  return eventually(async () => {
    const { status, cookie } = await request(`${node(id).url}/login`, credentials(user));
    assert.equal(status, 303);
    return { headers: { cookie } };
  });
}

function becomes(status, url, options) {
  return eventually(async () => assert.equal(await statusOf(url, options), status));
}

function audited(id, expected) {
  const matches = (line) => isDeepStrictEqual(JSON.parse(line), { ...JSON.parse(line), ...expected });
  return eventually(() => {
    const log = String(read(`audit-${id}.log`)).trim();
    assert(log.split('\n').some(matches) && !log.includes(PASSWORD), log);
  });
}

async function assertReadsAs(page, user) {
  await shows(page, 'topics/orders', /first of orders/);
  assert.equal(await page.locator('#user').innerText(), user);
  await audited(2, { event: 'access', principal: `User:${user}`, request: 'Fetch' });
}

async function signOn(page, path) {
  await page.goto(path);
  await page.getByRole('link', { name: 'Use single sign-on' }).click();
  await page.getByRole('link', { name: 'Continue' }).click();
  await page.locator('main').waitFor();
}

async function restartController(...settings) {
  suite.cluster.settings.push(...settings);
  await node(4).kill();
  await node(4).start();
}

test('after `weir security init`, each node serves the console with HTTPS and metrics with HTTP', async () => {
  for (const { id, url } of suite.cluster.nodes) {
    await becomes(200, `${url}/login`, { ca: read('authority.pem'), localAddress: REMOTE });
    assert.equal(await statusOf(plain(id, '/metrics')), 200);
    assert.equal(await statusOf(plain(id, '/metrics'), { localAddress: REMOTE }), 403);
    assert.equal(await statusOf(plain(id, '/healthz'), { localAddress: REMOTE }), 200);
  }
  assert.equal(await statusOf(node(1).url, { headers: { host: 'rebound.example' } }), 403);
});

test('a password log-in returns to the requested page, and a failure is audited', async () => {
  const page = await suite.open(null);
  await page.goto('/topics?q=ord');
  const submit = async (password) => {
    await page.getByLabel('User').fill('ann');
    await page.getByLabel('Password').fill(password);
    await Promise.all([page.waitForEvent('load'), page.keyboard.press('Enter')]);
  };
  await submit('wrong');
  await page.getByText('did not accept').waitFor();
  await assertAccessible(page, 'log-in');
  await audited(1, { event: 'log-in', listener: 'HTTP' });
  await submit(PASSWORD);
  await page.waitForURL('/topics?q=ord');
  await assertReadsAs(page, 'ann');
  assert.doesNotMatch(await page.evaluate(() => document.cookie), /session/);
});

test('the audit log names the address of the user, which a header cannot change', async () => {
  const { headers } = await session('paul', 4);
  const options = { localAddress: REMOTE, headers: { ...headers, 'x-forwarded-for': '192.0.2.1' } };
  await becomes(200, `${node(4).url}/topics/orders`, options);
  const relay = { principal: 'User:node', address: '127.0.0.1' };
  await audited(2, { event: 'access', principal: 'User:paul', address: REMOTE, console: relay });
  await becomes(200, `${node(1).url}/topics`, options);
  await request(`${node(1).url}/topics/orders/delete`, { ...options, form: { confirmation: 'orders' } });
  await audited(1, { event: 'change', request: 'DeleteTopics', principal: 'User:paul', address: REMOTE });
  assert.match(await suite.cluster.weir(['topic', 'list']), /orders/);
});

test('single sign-on accepts only a token for Kafka, in the browser that asked for it', async () => {
  const page = await suite.open(null, { origins: [provider.url] });
  provider.claims.aud = 'another service';
  await signOn(page, '/topics').finally(() => { provider.claims.aud = 'kafka'; });
  await page.getByText('did not accept').waitFor();
  await shows(page, '/login/oidc/callback?code=a&state=b', /did not start in this browser/);
  await signOn(page, '/topics');
  await page.waitForURL('/topics');
  await assertReadsAs(page, 'olivia');
});

test('single sign-on falls back to the ID token, and asks for an account after a log-out', async (t) => {
  const page = await suite.open(null, { origins: [provider.url] });
  provider.accessClaims = { aud: 'another service' };
  t.after(() => { provider.accessClaims = {}; });
  const prompt = async () => {
    const { location } = (await page.request.get('/login/oidc', { maxRedirects: 0 })).headers();
    return new URL(location).searchParams.get('prompt');
  };
  assert.equal(await prompt(), null);
  await signOn(page, '/topics');
  await assertReadsAs(page, 'olivia');
  await page.getByRole('button', { name: 'Log out' }).click();
  await page.getByRole('link', { name: 'log out at the identity provider' }).click();
  await page.getByText('Logged out at the provider').waitFor();
  assert.equal(await prompt(), 'login');
  await signOn(page, '/topics');
  assert.equal(await prompt(), null);
});

test('a certificate identifies its owner, unless a proxy presents it', async () => {
  const clientCertificates = [{ origin: node(1).url, ...certificate('carl') }];
  await assertReadsAs(await suite.open(null, { clientCertificates }), 'carl');
  assert.equal(await statusOf(node(1).url, { ...certificate('admin'), localAddress: PROXY }), 401);
});

test('loopback gives no rights, and passwords need TLS everywhere else', async () => {
  assert.equal(await statusOf(plain(1, '/topics')), 401);
  assert.equal(await statusOf(plain(1, '/topics/orders/delete'), { form: { confirmation: 'orders' } }), 401);
  const logIn = (options) => request(plain(1, '/login'), { ...credentials('ann'), ...options });
  assert((await logIn()).cookie);
  const claimsTls = { headers: { 'x-forwarded-proto': 'https' } };
  for (const options of [{ localAddress: REMOTE }, { localAddress: PROXY }, claimsTls]) {
    assert.equal((await logIn(options)).cookie, undefined);
  }
  const { headers } = await request(plain(1, '/topics'), { localAddress: REMOTE });
  assert.equal(headers.location, `${node(1).url}/topics`);
});

test('a log-in sets a protected cookie and never leads to another site', async () => {
  for (const next of ['https://a.example/', '//a.example', '/\\a.example', '/\t/a.example']) {
    const options = { ...credentials('ann', { next }), headers: { host: 'one.kafka.example' } };
    const { headers } = await request(`${node(1).url}/login`, options);
    assert.equal(headers.location, '/');
    assert.match(headers['set-cookie'][0], /^__Secure-.*SameSite=Lax; HttpOnly; Secure; Domain=kafka.example$/);
  }
});

test('failed log-ins are slow and do not reveal which users exist', async () => {
  const began = performance.now();
  const attempt = async (user, password) => {
    const { status, text } = await request(`${node(3).url}/login`, credentials(user, { password }));
    return [status, text.replace(`"${user}"`, '')];
  };
  const [known, unknown] = await Promise.all([attempt('ann', 'wrong'), attempt('nobody', PASSWORD)]);
  assert.deepEqual(unknown, [403, known[1]]);
  assert(performance.now() - began >= 500);
});

test('one log-in and one log-out apply to all nodes', async () => {
  const urls = suite.cluster.nodes.map(({ url }) => `${url}/topics`);
  const page = await suite.open('ann', { origins: urls });
  for (const url of urls) await shows(page, url, /orders/);
  const { name, value } = (await page.context().cookies()).find((cookie) => cookie.name.includes('session'));
  assert.equal(await statusOf(urls[0], { headers: { cookie: `${name}=${value}` } }), 200);
  assert.equal(await statusOf(urls[0], { headers: { cookie: `${name}=1${value}` } }), 401);
  await page.getByRole('button', { name: 'Log out' }).click();
  await page.getByLabel('Password').waitFor();
  for (const url of urls) await becomes(401, url, { headers: { cookie: `${name}=${value}` } });
});

test('a user with few rights sees no foreign name in lists, counts, searches or errors', async () => {
  const [admin, ann] = [await session('admin'), await session('ann')];
  const text = async (path, user) => (await request(node(1).url + path, user)).text;
  for (const path of ['/topics', '/groups']) {
    await eventually(async () => assert.match(await text(path, admin), /secret-/));
  }
  const page = await suite.open('ann');
  await shows(page, '/topics', /\b1 row\b/);
  const areas = await page.locator('nav[aria-label=Main] a').evaluateAll((links) => links.map((link) => link.pathname));
  for (const path of [...areas, '/acls', '/quotas', '/topics?q=wage', '/groups?q=pay', '/brokers/2/drain']) {
    assert.doesNotMatch(await text(path, ann), /secret-|__consumer_offsets|\badmin\b/, path);
  }
  for (const [path, name] of [['/topics/', 'secret-wages'], ['/groups/show?id=', 'secret-payroll']]) {
    assert.equal((await text(path + name, ann)).replaceAll(name, 'absent'), await text(`${path}absent`, ann));
  }
});

test('a removed right stops the next click, and a new password ends the session', async () => {
  const right = ['--operation', 'read', '--topic', 'secret-wages'];
  await suite.cluster.addUser('bob', right);
  const page = await suite.open('bob');
  await shows(page, '/topics/secret-wages', /first of secret-wages/);
  await page.goto('/topics');
  await suite.cluster.weir(['acl', 'remove', '--allow-principal', 'User:bob', ...right]);
  const acls = () => request(`${node(1).url}/acls`, certificate('admin'));
  await eventually(async () => assert.doesNotMatch((await acls()).text, /bob/));
  await page.getByRole('link', { name: 'secret-wages', exact: true }).click();
  await page.getByRole('heading', { name: 'Permission denied' }).waitFor();
  await assertAccessible(page, 'permission-denied');
  await suite.cluster.weir(['user', 'set', 'bob']);
  await shows(page, '/topics', /Log in/);
});

// The configuration in the documentation.
function proxyLocation() {
  const [location] = fs.readFileSync(`${ROOT}/docs/guides/console.md`, 'utf8').match(/location \/weir\/ \{[^}]*\}/);
  return `proxy_bind ${PROXY}; ${location}`;
}

test('single sign-on works while a proxy takes the nodes in turn', async (t) => {
  const url = await startNginx(t, suite.cluster, suite.cluster.nodes, proxyLocation().replace('/weir/', '/'));
  const page = await suite.browser.open(url, { origins: [provider.url] });
  await signOn(page, '/topics');
  await assertReadsAs(page, 'olivia');
});

test('behind nginx at /weir/, which ends TLS: log-in, links and live tail', async (t) => {
  await restartController('weir.console.base.path=/weir');
  const url = `${await startNginx(t, suite.cluster, [node(4)], proxyLocation())}/weir/`;
  const page = await suite.browser.open(url, { user: 'admin', origins: [provider.url] });
  for (const name of ['Groups', 'Brokers', 'Overview', 'Topics', 'orders']) {
    if (name === 'Brokers') await page.locator('.top summary', { hasText: 'Cluster' }).click();
    await Promise.all([page.waitForEvent('load'), page.getByRole('link', { name, exact: true }).first().click()]);
    const targets = [...(await page.content()).matchAll(/ (?:href|src|action)="([^"]*)"/g)].map(([, target]) => target);
    assert.deepEqual(targets.filter((target) => !new URL(target, page.url()).href.startsWith(url)), []);
  }
  await page.getByRole('button', { name: 'Live tail' }).click();
  await page.locator('#progress[data-state=Tailing]').waitFor();
  await page.getByRole('button', { name: 'Stop' }).waitFor();
  await suite.cluster.weir(['produce', 'orders'], 'through the proxy\n');
  await page.getByText('through the proxy').waitFor();
  await audited(2, { event: 'access', principal: 'User:admin', address: '127.0.0.1' });
  await page.getByRole('button', { name: 'Log out' }).click();
  await page.waitForURL(`${url}login`);
  await signOn(page, 'topics');
  await page.waitForURL(`${url}topics`);
});

test('anonymous access does not apply to a secured cluster, and sessions expire', async () => {
  await restartController('weir.console.remote.access=anonymous', 'weir.console.session.ms=1000');
  await becomes(401, node(4).url, { localAddress: REMOTE });
  assert.equal(await statusOf(plain(4, '/login'), { ...credentials('ann'), localAddress: REMOTE }), 404);
  await becomes(401, `${node(1).url}/topics`, await session('ann', 4));
});

test("with the Helm chart's defaults, other machines get nothing, and a controller finds the brokers", async () => {
  await restartController('weir.console.remote.access=none', 'inter.broker.listener.name=');
  await becomes(200, `${node(4).url}/topics`, certificate('admin'));
  const { status, text } = await request(node(4).url, { ...certificate('admin'), localAddress: REMOTE });
  assert.deepEqual([status, text], [404, '']);
});

test('a password is not enough if its listener also requires a certificate', async () => {
  await suite.cluster.weir(['config', 'set', 'broker', '2', 'listener.name.clients.ssl.client.auth=required']);
  await becomes(403, `${node(2).url}/login`, credentials('ann'));
  await becomes(303, `${node(2).url}/login`, { ...credentials('ann'), ...certificate('carl') });
});

test('users can log in while there is no active controller', { skip: !isLong }, async () => {
  await Promise.all([3, 4, 5].map((id) => node(id).kill()));
  const ann = await session('ann');
  assert.equal(await statusOf(`${node(1).url}/preferences`, ann), 200);
  await request(`${node(1).url}/logout`, { ...ann, form: {} });
  assert.equal(await statusOf(`${node(1).url}/preferences`, ann), 401);
});
