// The built-in schema registry, and an external one on loopback that requires a password. The external one has an
// Avro (1), a Protobuf (2) and a JSON schema (3). Its schema 4 belongs to the topic `salaries`.
const assert = require('node:assert/strict');
const { once } = require('node:events');
const http = require('node:http');
const { PASSWORD } = require('./cluster');
const { freePort } = require('./ports');
const { eventually } = require('./wait');

const USER_INFO = 'console:a password of the registry';
const SALARY = { schemaType: 'PROTOBUF', schema: 'syntax = "proto3"; message Salary { string employee_tax_id = 1; }' };
const RESPONSES = {
  '/api/schemas/ids/1': { schema: '{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}' },
  '/api/schemas/ids/2': {
    schemaType: 'PROTOBUF',
    schema: 'syntax = "proto3"; import "shop/state.proto"; message Order { int64 id = 1; State state = 2; }',
    references: [{ name: 'shop/state.proto', subject: 'shop/state.proto', version: 1 }],
  },
  '/api/subjects/shop%2Fstate.proto/versions/1?deleted=true': {
    id: 5,
    version: 1,
    schema: 'syntax = "proto3"; enum State { NEW = 0; PAID = 1; }',
  },
  '/api/schemas/ids/3': { schemaType: 'JSON', schema: '{"type":"object"}' },
  '/api/schemas/ids/4': SALARY,
  '/api/schemas/ids/4/versions?deleted=true': [{ subject: 'salaries-value', version: 1 }],
  '/api/subjects': ['salaries-value'],
  '/api/subjects/salaries-value/versions': [1],
  '/api/subjects/salaries-value/versions?deleted=true': [1],
  '/api/subjects/salaries-value/versions/1?deleted=true': { ...SALARY, id: 4, version: 1 },
  '/api/subjects/salaries-value/versions/latest': { ...SALARY, id: 4, version: 1 },
};

// Returns the settings for the nodes, and the list of the paths that they request. The first URL in the settings is
// that of a server that fails.
async function startRegistry() {
  const requests = [];
  const server = http.createServer(({ url, headers }, response) => {
    if (url.startsWith('/broken/')) {
      response.destroy();
      return;
    }
    requests.push(url);
    if (headers.authorization !== `Basic ${btoa(USER_INFO)}`) response.writeHead(401).end();
    else response.writeHead(url in RESPONSES ? 200 : 404).end(JSON.stringify(RESPONSES[url]));
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const origin = `http://127.0.0.1:${server.address().port}`;
  const settings = [
    `weir.console.schema.registry.url=${origin}/broken, ${origin}/api/`,
    `weir.console.schema.registry.basic.auth.user.info=${USER_INFO}`,
  ];
  return { settings, requests };
}

// An Avro record with these types of fields.
const record = (name, fields) => {
  return { type: 'record', name, fields: Object.entries(fields).map(([field, type]) => ({ name: field, type })) };
};

// Returns the options of a cluster with one broker and a registry, and functions that call it as the administrator.
function builtInRegistry() {
  let address;
  async function clusterOptions() {
    address = `127.0.0.1:${await freePort()}`;
    const settings = [`weir.registry.address=${address}`, 'weir.registry.security.protocol=PLAINTEXT'];
    return { brokers: 1, settings: [...settings, 'offsets.topic.replication.factor=1'] };
  }

  function callRegistry(method, path, body) {
    const headers = { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}`, 'content-type': 'application/json' };
    return eventually(async () => {
      const response = await fetch(`http://${address}${path}`, { method, headers, body: JSON.stringify(body) });
      const text = await response.text();
      assert(response.ok, text);
      return JSON.parse(text);
    });
  }

  // A text is Protobuf, and an object is Avro unless `more` has a `schemaType`. Returns the id.
  async function register(subject, source, more = {}) {
    const schema = typeof source === 'string'
      ? { schemaType: 'PROTOBUF', schema: `syntax = "proto3"; package shop; ${source}` }
      : { schema: JSON.stringify(source) };
    return (await callRegistry('POST', `/subjects/${encodeURIComponent(subject)}/versions`, { ...schema, ...more })).id;
  }
  return { callRegistry, clusterOptions, register };
}

module.exports = { builtInRegistry, record, startRegistry };
