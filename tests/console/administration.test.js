// The pages of topics, users, ACLs, quotas and the audit log.
const { PASSWORD, assert, assertAccessible, eventually, setUp, shows, test } = require('./support');
const { follow, submit } = require('./support/forms');

const settings = ['weir.audit.file={dir}/audit-{id}.log', 'weir.audit.topic=secret-log', 'log.segment.bytes=50000000'];
const suite = setUp({ settings }, async (cluster) => {
  await Promise.all(['public', 'listed', 'secret'].map(async (topic) => {
    await cluster.weir(['topic', 'create', topic, '--partitions', '1']);
    await cluster.weir(['produce', topic, '--value', `text of ${topic}`]);
  }));
  await cluster.addUser('reader', ['--topic=public', '--operation=read'], ['--topic=listed', '--operation=describe']);
});

const prints = (args, pattern) => eventually(async () => assert.match(await suite.cluster.weir(args), pattern));
const omits = (args, pattern) => eventually(async () => assert.doesNotMatch(await suite.cluster.weir(args), pattern));

test('a topic is created, shown with its size and replicas, grown, and deleted after typing its name', async () => {
  const page = await suite.open();
  await page.goto('/topics');
  await follow(page, 'Create topic');
  const fields = { Name: 'new', Partitions: '2', 'Replication factor': '9', Settings: 'retention.ms=86400000' };
  assert.match(await submit(page, 'Create topic', fields), /was not created/);
  await assertAccessible(page, 'topic-create');
  assert.match(await submit(page, 'Create topic', { 'Replication factor': '3' }), /Created topic new/);
  await prints(['config', 'describe', 'topic', 'new'], /retention.ms\s+86400000/);
  await suite.cluster.weir(['produce', 'new', '--partition', '0'], 'x'.repeat(500_000));
  await shows(page, '/topics?sort=-size', /More\s+new\s+In sync\s+2\s+3\s+500\S* kB/);
  await assertAccessible(page, 'topics');
  await shows(page, '/topics/new/partitions', /0\s+In sync\s+\d\s+\d \d \d\s+0\s+1\s+500\S* kB/);
  await assertAccessible(page, 'partitions');

  await follow(page, 'Add partitions');
  assert.match(await submit(page, 'Add partitions', { 'New number of partitions': '1' }), /was not altered/);
  await submit(page, 'Add partitions', { 'New number of partitions': '4' });
  await follow(page, 'Delete');
  assert.match(await submit(page, 'Delete topic', { 'Type new to confirm': 'public' }), /Nothing was changed/);
  await prints(['topic', 'list'], /^new\s+\S+\s+4\s/m);
  assert.match(await submit(page, 'Delete topic', { 'Type new to confirm': 'new' }), /Deleted topic new/);
  await omits(['topic', 'list'], /^new\s/m);
});

test('settings show every digit and their origin, and a change that deletes messages asks first', async () => {
  const [page, path] = [await suite.open(), '/topics/listed/settings'];
  await shows(page, path, /segment.bytes\s+50000000 .*\s+Server file log.segment.bytes/);
  await follow(page, 'flush.ms');
  assert.match(await submit(page, 'Save', { 'New value': 'often' }), /INVALID_CONFIG/);
  await submit(page, 'Save', { 'New value': '9223372036854775806' });
  await shows(page, `${path}?q=flush`, /flush.ms\s+9223372036854775806 .*\s+This topic/);
  await assertAccessible(page, 'settings');
  await follow(page, 'flush.ms');
  await submit(page, "Use the cluster's value");
  await shows(page, path, /flush.ms\s+9223372036854775807 \(no limit\)\s+Default/);

  await follow(page, 'cleanup.policy');
  assert.match(await submit(page, 'Save', { 'New value': 'compact' }), /Nothing has been changed yet/);
  await omits(['config', 'describe', 'topic', 'listed'], /compact/);
  await submit(page, 'Change it anyway');
  await prints(['config', 'describe', 'topic', 'listed'], /cleanup.policy\s+compact/);
});

test('a change of the retention asks first if the user may not see how much it deletes', async () => {
  await suite.cluster.weir(['topic', 'create', 'owned']);
  await suite.cluster.addUser('owner', ['--topic=owned', '--operation=all']);
  const page = await suite.open('owner');
  await shows(page, '/topics/owned/settings/retention.bytes', /New value/);
  assert.match(await submit(page, 'Save', { 'New value': '1' }), /Nothing has been changed yet[^]*amount is unknown/);
});

test('a user with few rights sees no foreign name and no button, and cannot change anything', async () => {
  const page = await suite.open('reader');
  assert.doesNotMatch(await shows(page, '/topics', /2 rows/), /secret/);
  assert.doesNotMatch(await shows(page, '/topics/public', /text of public/), /Produce|Delete|Add partitions/);
  await shows(page, '/topics/listed/partitions', /In sync/);
  const check = '/acls/check?principal=User:admin&type=CLUSTER';
  const ofTopic = ['', '/settings', '/messages/0/0', '/messages/0/0/value'].map((path) => `/topics/listed${path}`);
  for (const path of [...ofTopic, '/topics/absent', '/users', '/acls', check, '/quotas', '/audit']) {
    const response = await page.request.get(path);
    assert.equal(response.status(), 403, path);
    assert.doesNotMatch(await response.text(), /secret|text of/, path);
  }
  for (const [path, form] of Object.entries({
    '/topic/new': { name: 'mine' },
    '/topics/public/delete': { confirmation: 'public' },
    '/topics/public/produce': { value: 'x' },
    '/topics/public/copy': { message: '0-0', to: 'topic', target: 'listed' },
    '/users/password': { name: 'admin', password: 'mine' },
    '/acls/new': { principal: 'User:reader', permission: 'allow', type: 'CLUSTER', host: '*', ALL: 'on' },
    '/quotas/set': { user: 'admin', quota: 'producer_byte_rate', limit: '1' },
  })) {
    const response = await page.request.post(path, { form, headers: { Origin: suite.cluster.nodes[0].url } });
    assert.match(await response.text(), /AUTHORIZATION_FAILED|You need the WRITE permission/, path);
  }
});

test('a user with any name is created, gets another password, and is deleted', async () => {
  const [page, name] = [await suite.open(), '<img src=x onerror=alert(1)>/é&'];
  await page.goto('/users');
  await follow(page, 'Create user');
  assert.match(await submit(page, 'Create user', { Name: 'admin' }), /exists already/);
  assert.match(await submit(page, 'Create user', { Name: name }), /shown again.\s+\w{24}\s/);
  await shows(page, '/users', /é&\s+SCRAM-SHA-256 SCRAM-SHA-512[^]*reader.*\s+2 ACLs/);
  await assertAccessible(page, 'users');
  await follow(page, 'Change password');
  await submit(page, 'Change password', { Password: PASSWORD });
  await suite.open(name);
  await follow(page, 'Delete');
  assert.match(await submit(page, 'Delete user', { [`Type ${name} to confirm`]: name }), /Deleted user/);
  await omits(['user', 'list'], /img/);
});

test('ACLs are added and deleted, and the check names the one that decides', async () => {
  const page = await suite.open();
  // A link can preselect an operation, but only the submitted form counts.
  await page.goto('/acls/new?ALL=on');
  await page.getByLabel('ALL', { exact: true }).uncheck();
  const fields = { Principal: 'User:shop', 'Resource name': 'pub*', READ: true, WRITE: true };
  assert.match(await submit(page, 'Add ACL', fields), /No topic name contains \*/);
  await assertAccessible(page, 'acl-add');
  await submit(page, 'Add ACL', { 'Resource name': 'pub', 'Match all names that start with this one': true });
  await shows(page, '/acls?q=shop', /2 rows[^]*ALLOW\s+READ\s+TOPIC pub prefix[^]*WRITE/);
  await assertAccessible(page, 'acls');
  await follow(page, 'Delete');
  await submit(page, 'Delete ACL');
  await shows(page, '/acls?q=shop', /1 row/);
  await follow(page, 'Check permissions');
  const decisions = await submit(page, 'Check', { Principal: 'User:shop', 'Resource name': 'public' });
  assert.match(decisions, /READ\s+Denied\s+the resource has ACLs, but none allows/);
  assert.match(decisions, /DESCRIBE\s+Allowed\s+an ACL allows WRITE on names beginning with pub to User:shop/);
  await assertAccessible(page, 'acl-check');
});

test('a quota is set, changed and deleted', async () => {
  const page = await suite.open();
  await page.goto('/quotas');
  await follow(page, 'Set quota');
  const fields = { User: 'shop', 'Default for each client-id': true, Quota: ['consumer_byte_rate'], Limit: '-1' };
  assert.match(await submit(page, 'Save', fields), /invalid quota/);
  await assertAccessible(page, 'quota-set');
  await submit(page, 'Save', { Limit: '1048576' });
  await shows(page, '/quotas', /user shop.*\s+consumer_byte_rate\s+1048576/);
  await follow(page, 'Change');
  await submit(page, 'Save', { Limit: '2000' });
  await prints(['quota', 'list'], /shop\s+<default>.*consumer_byte_rate\s+2000/);
  await follow(page, 'Change');
  await submit(page, 'Delete quota');
  await omits(['quota', 'list'], /shop/);
});

test('the audit log shows who changed what and who was denied', async () => {
  const [page, reader] = await Promise.all([suite.open(), suite.open('reader')]);
  await shows(reader, '/topics/listed/messages/0/0', /Permission denied/);
  await shows(page, '/audit?text=listed', /Change\s+User:admin\s+127.0.0.1\s+CreateTopics/);
  await shows(page, '/audit?text=listed', /Denied\s+User:reader\s+127.0.0.1\s+Fetch\s+READ TOPIC:listed/);
  await assertAccessible(page, 'audit');
  await submit(page, 'Search', { Event: ['Denied'] });
  await page.locator('#progress[data-state=Finished]').waitFor();
  assert.deepEqual(new Set(await page.locator('#rows .badge').allInnerTexts()), new Set(['Denied']));
});
