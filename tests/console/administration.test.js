// The pages of topics, users, ACLs, quotas and the audit log.
const { PASSWORD, assert, assertAccessible, eventually, setUp, shows, test } = require('./support');
const { choose, follow, submit } = require('./support/forms');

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
  const fields = { Name: 'new', Partitions: '2', 'Replication factor': '9', Retention: '1', Cleanup: ['compact'] };
  assert.match(await submit(page, 'Create topic', fields), /retention applies only if/);
  const more = { Cleanup: ['delete'], 'Other settings': 'retention.bytes=2 GB' };
  const refusal = /Topic new was not created. The replication factor 9 needs 9 brokers, but only 3 can take new/;
  assert.match(await submit(page, 'Create topic', more), refusal);
  await assertAccessible(page, 'topic-create');
  assert.match(await submit(page, 'Create topic', { 'Replication factor': '3' }), /Created topic new/);
  await prints(['config', 'describe', 'topic', 'new'], /cleanup.policy\s+delete[^]*bytes\s+2000000000[^]*ms\s+86400000/);
  await suite.cluster.weir(['produce', 'new', '--partition', '0'], 'x'.repeat(500_000));
  await shows(page, '/topics?sort=-size', /More\s+new\s+In sync\s+2\s+3\s+1\s+500\S* kB/);
  assert.equal(await page.locator('main :is(.good, .warning, .bad)').count(), 0);
  await assertAccessible(page, 'topics');
  await shows(page, '/topics/new/partitions', /0\s+In sync\s+\d\s+\d \d \d\s+0\s+1\s+500\S* kB/);
  await assertAccessible(page, 'partitions');

  await choose(page, 'Add partitions');
  assert.match(await submit(page, 'Add partitions', { 'New number of partitions': '1' }), /altered.*has 2 partitions;/);
  await submit(page, 'Add partitions', { 'New number of partitions': '4' });
  await choose(page, 'Delete');
  assert.match(await submit(page, 'Delete topic', { 'Type new to confirm': 'public' }), /Nothing was changed/);
  await prints(['topic', 'list'], /^new\s+\S+\s+4\s/m);
  assert.match(await submit(page, 'Delete topic', { 'Type new to confirm': 'new' }), /Deleted topic new/);
  await omits(['topic', 'list'], /^new\s/m);
});

test('settings show every digit and their origin, and a change that deletes messages asks first', async () => {
  const [page, path] = [await suite.open(), '/topics/listed/settings'];
  await shows(page, path, /segment.bytes\s+50000000 .*\s+Server file log.segment.bytes/);
  await follow(page, 'flush.ms');
  assert.match(await submit(page, 'Save', { 'New value': 'often' }), /not a valid amount/);
  const refusal = await submit(page, 'Save', { 'New value': '-5' });
  assert.match(refusal, /Topic listed was not changed\. .*at least 0/);
  assert.doesNotMatch(refusal, /INVALID_CONFIG|weir config/);
  await submit(page, 'Save', { 'New value': '9223372036854775806', Unit: ['ms'] });
  await shows(page, `${path}?q=flush`, /flush.ms\s+9223372036854775806 .*\s+This topic/);
  await assertAccessible(page, 'settings');
  await follow(page, 'flush.ms');
  await submit(page, "Use the cluster's value");
  await shows(page, path, /flush.ms\s+9223372036854775807 \(no limit\)\s+Default/);

  await follow(page, 'cleanup.policy');
  assert.match(await submit(page, 'Save', { 'New value': ['compact'] }), /Nothing has been changed yet/);
  await omits(['config', 'describe', 'topic', 'listed'], /compact/);
  await submit(page, 'Change it anyway');
  await prints(['config', 'describe', 'topic', 'listed'], /cleanup.policy\s+compact/);
});

test('a setting has a description, and takes a unit or one of its values', async () => {
  const [page, path] = [await suite.open(), '/topics/public/settings'];
  const has = (pattern) => prints(['config', 'describe', 'topic', 'public'], pattern);
  await shows(page, `${path}?q=min.insync`, /number of in-sync replicas that a write/);
  await shows(page, `${path}/retention.ms`, /How long a segment is kept/);
  assert.deepEqual([await page.getByLabel('New value').inputValue(), await page.getByLabel('Unit').inputValue()], ['7', 'd']);
  await assertAccessible(page, 'setting');
  await submit(page, 'Save', { 'New value': '30d', Unit: ['s'] });
  await has(/retention.ms\s+2592000000/);
  await page.goto(`${path}/retention.ms`);
  await submit(page, 'Save', { Unit: ['no limit'] });
  await has(/retention.ms\s+-1/);
  await page.goto(`${path}/compression.type`);
  await submit(page, 'Save', { 'New value': ['zstd'] });
  await has(/compression.type\s+zstd/);
});

test('a partition or a topic is emptied up to the offsets that the page has shown', async () => {
  const weir = (line, input) => suite.cluster.weir(line.split(' '), input);
  const left = async () => JSON.parse(await weir('topic offsets bin -o json')).map(({ offsets }) => offsets);
  await weir('topic create bin -p 2');
  for (const partition of [0, 1]) await weir(`produce bin -p ${partition}`, 'old\n'.repeat(5));
  const page = await suite.open();
  await page.goto('/topics/bin/partitions');
  assert.match(await follow(page, 'Empty partition 1'), /deletes 5 records in partition 1 of bin/);
  assert.match(await submit(page, 'Delete records', { 'Type bin to confirm': 'bi' }), /Nothing was changed/);
  const form = { confirmation: 'bin', offsets: '1:5', 'topic-id': await page.locator('[name=topic-id]').inputValue() };
  const foreign = await page.request.post(page.url(), { form, headers: { Origin: 'http://127.0.0.1:1' } });
  assert.equal(foreign.status(), 403);
  assert.deepEqual(await left(), [5, 5]);
  await submit(page, 'Delete records', { 'Type bin to confirm': 'bin' });
  assert.deepEqual(await left(), [5, 0]);
  assert.match(await choose(page, 'Empty'), /deletes 5 records in 2 partitions/);
  await assertAccessible(page, 'topic-empty');
  await weir('produce bin -p 0', 'late\n');
  await submit(page, 'Delete records', { 'Type bin to confirm': 'bin' });
  assert.deepEqual(await left(), [1, 0]);
  await weir('config set topic bin cleanup.policy=compact');
  await shows(page, '/topics/bin/empty', /only if its cleanup.policy includes delete/);
  await weir('topic delete bin');
});

test('a change of the retention asks first if the user may not see how much it deletes', async () => {
  await suite.cluster.weir(['topic', 'create', 'owned']);
  await suite.cluster.addUser('owner', ['--topic=owned', '--operation=all']);
  const page = await suite.open('owner');
  await shows(page, '/topics/owned/settings/retention.bytes', /New value/);
  assert.match(await submit(page, 'Save', { 'New value': '1 kB' }), /Nothing has been changed yet[^]*amount is unknown/);
  await submit(page, 'Change it anyway');
  await prints(['config', 'describe', 'topic', 'owned'], /retention.bytes\s+1000\s/);
});

test('a user with few rights sees no foreign name and no button, and cannot change anything', async () => {
  const page = await suite.open('reader');
  assert.doesNotMatch(await shows(page, '/topics', /2 rows/), /secret|Create topic|Settings/);
  const links = (label) => page.locator(`nav[aria-label=${label}] a`).allInnerTexts();
  assert.deepEqual(await links('Main'), ['Overview', 'Topics', 'Schemas', 'Transactions', 'Streams', 'Brokers']);
  await follow(page, 'listed');
  assert.deepEqual(await links('Views'), ['Consumers', 'Partitions']);
  await shows(page, '/users', /You need the DESCRIBE permission on the cluster/);
  await shows(page, '/quotas', /You need the DESCRIBE_CONFIGS permission on the cluster/);
  await shows(page, '/topics/listed/settings', /You need the DESCRIBE_CONFIGS permission on the topic/);
  assert.doesNotMatch(await shows(page, '/topics/public', /text of public/), /Produce|More/);
  await shows(page, '/topics/listed/partitions', /In sync/);
  const check = '/acls/check?principal=User:admin&type=CLUSTER';
  const ofTopic = ['', '/settings', '/messages/0/0', '/messages/0/0/value'].map((path) => `/topics/listed${path}`);
  for (const path of [...ofTopic, '/topics/absent', '/users', '/acls', check, '/quotas', '/audit']) {
    const response = await page.request.get(path);
    assert.equal(response.status(), 403, path);
    assert.doesNotMatch(await response.text(), /secret|text of/, path);
  }
  const acl = { principal: 'User:reader', permission: 'allow', type: 'CLUSTER', host: '*', ALL: 'on' };
  for (const [path, permission, form] of [
    ['/topic/new', 'CREATE', { name: 'mine' }],
    ['/topics/public/delete', 'DELETE', { confirmation: 'public' }],
    ['/topics/public/empty', 'DELETE', { confirmation: 'public', offsets: '0:1' }],
    ['/topics/public/produce', 'WRITE', { value: 'x' }],
    ['/topics/public/copy', 'WRITE', { message: '0-0', to: 'topic', target: 'listed' }],
    ['/users/password', 'ALTER', { name: 'admin', password: 'mine' }],
    ['/acls/new', 'ALTER', acl],
    ['/quotas/set', 'ALTER_CONFIGS', { user: 'admin', quota: 'producer_byte_rate', limit: '1' }],
  ]) {
    const response = await page.request.post(path, { form, headers: { Origin: suite.cluster.nodes[0].url } });
    assert.match(await response.text(), new RegExp(`You need the ${permission} permission`), path);
    assert.doesNotMatch(await response.text(), /AUTHORIZATION_FAILED/, path);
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
  await shows(page, '/audit?text=listed', /Change\s+User:admin\s+127.0.0.1\s+CreateTopics\s+create topic listed with 1 partition\b/);
  await suite.cluster.weir(['config', 'set', 'topic', 'secret', 'segment.ms=7200000']);
  await shows(page, '/audit?text=segment.ms', /set segment.ms=7200000 on secret/);
  await shows(page, '/audit?text=CreateAcls', /add ACL ALLOW READ on TOPIC public to User:reader from \*/);
  await shows(page, '/audit?text=listed', /Denied\s+User:reader\s+127.0.0.1\s+Fetch\s+READ TOPIC:listed/);
  await assertAccessible(page, 'audit');
  await submit(page, 'Search', { Event: ['Denied'] });
  await page.locator('#progress[data-state=Finished]').waitFor();
  assert.deepEqual(new Set(await page.locator('#rows .badge').allInnerTexts()), new Set(['Denied']));
});
