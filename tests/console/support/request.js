// Sends HTTP requests with headers, source addresses and certificates that a browser would not let a test choose.
const { once } = require('node:events');

// The console treats this loopback address as another machine.
const REMOTE = '127.0.0.2';

// `form` makes it a POST request. The other options are those of Node's https.request. Redirects are not followed.
async function request(url, { form, ...options } = {}) {
  const client = require(url.startsWith('https:') ? 'node:https' : 'node:http');
  const defaults = { method: form ? 'POST' : 'GET', agent: false, rejectUnauthorized: 'ca' in options };
  const sent = client.request(url, { ...defaults, ...options }).end(form && String(new URLSearchParams(form)));
  const [response] = await once(sent, 'response');
  const { statusCode: status, headers } = response;
  const cookie = headers['set-cookie']?.[0].split(';')[0];
  return { status, headers, cookie, text: String(Buffer.concat(await response.toArray())) };
}

async function statusOf(url, options) {
  return (await request(url, options)).status;
}

module.exports = { REMOTE, request, statusOf };
