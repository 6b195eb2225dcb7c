// A schema registry on loopback that requires a password. It has an Avro (1), a Protobuf (2) and a JSON schema (3).
const { once } = require('node:events');
const http = require('node:http');

const USER_INFO = 'console:a password of the registry';
const RESPONSES = {
  '/api/schemas/ids/1': { schema: '{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}' },
  '/api/schemas/ids/2': {
    schemaType: 'PROTOBUF',
    schema: 'syntax = "proto3"; import "shop/state.proto"; message Order { int64 id = 1; State state = 2; }',
    references: [{ name: 'shop/state.proto', subject: 'shop/state.proto', version: 1 }],
  },
  '/api/subjects/shop%2Fstate.proto/versions/1': { schema: 'syntax = "proto3"; enum State { NEW = 0; PAID = 1; }' },
  '/api/schemas/ids/3': { schemaType: 'JSON', schema: '{"type":"object"}' },
};

// Returns the settings for the nodes, and the list of the paths that they request.
async function startRegistry() {
  const requests = [];
  const server = http.createServer(({ url, headers }, response) => {
    requests.push(url);
    if (headers.authorization !== `Basic ${btoa(USER_INFO)}`) response.writeHead(401).end();
    else response.writeHead(url in RESPONSES ? 200 : 404).end(JSON.stringify(RESPONSES[url]));
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const settings = [
    `weir.console.schema.registry.url=http://127.0.0.1:${server.address().port}/api/`,
    `weir.console.schema.registry.basic.auth.user.info=${USER_INFO}`,
  ];
  return { settings, requests };
}

module.exports = { startRegistry };
