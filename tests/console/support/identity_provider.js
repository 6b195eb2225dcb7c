// A minimal OpenID Connect provider. It checks the client's secret, the redirect URI and the PKCE verifier.
const crypto = require('node:crypto');
const { once } = require('node:events');
const http = require('node:http');

const [CLIENT, SECRET] = ['console', 'secret-of-this-test'];

class IdentityProvider {
  // The claims of the next tokens.
  claims = { sub: 'olivia', aud: 'kafka' };
  // Replaces claims in the access token only.
  accessClaims = {};
  #keys = crypto.generateKeyPairSync('ec', { namedCurve: 'P-256' });
  #grants = new Map();

  async start() {
    const server = http.createServer((request, response) => this.#serve(request, response)).unref();
    await once(server.listen(0, '127.0.0.1'), 'listening');
    // Browsers treat this name and the nodes' 127.0.0.1 as different sites.
    this.url = `http://localhost:${server.address().port}`;
  }

  // The settings of a node that uses this provider.
  get settings() {
    return [
      `sasl.oauthbearer.jwks.endpoint.url=${this.url}/keys`,
      `sasl.oauthbearer.expected.issuer=${this.url}`,
      'sasl.oauthbearer.expected.audience=kafka',
      `weir.console.oidc.client.id=${CLIENT}`,
      `weir.console.oidc.client.secret=${SECRET}`,
    ];
  }

  async #serve(request, response) {
    const { pathname, searchParams } = new URL(request.url, this.url);
    const form = new URLSearchParams((await request.toArray()).join(''));
    const body = {
      '/.well-known/openid-configuration': () => ({
        authorization_endpoint: `${this.url}/authorize?tenant=test`,
        token_endpoint: `${this.url}/token`,
        end_session_endpoint: `${this.url}/logout`,
      }),
      '/keys': () => ({ keys: [{ ...this.#keys.publicKey.export({ format: 'jwk' }), kid: 'key' }] }),
      '/authorize': () => this.#consentPage(searchParams),
      '/logout': () => '<p>Logged out at the provider</p>',
      '/token': () => this.#redeem(form, request.headers.authorization),
    }[pathname]?.();
    const isPage = typeof body === 'string';
    response.writeHead(body ? 200 : 400, { 'content-type': isPage ? 'text/html' : 'application/json' });
    response.end(isPage ? body : JSON.stringify(body ?? { error: 'invalid_grant' }));
  }

  #consentPage(query) {
    if (query.get('response_type') !== 'code' || query.get('client_id') !== CLIENT) return null;
    const code = crypto.randomUUID();
    this.#grants.set(code, query);
    return `<a href="${query.get('redirect_uri')}?code=${code}&state=${query.get('state')}">Continue</a>`;
  }

  #redeem(form, authorization) {
    const grant = this.#grants.get(form.get('code'));
    this.#grants.delete(form.get('code'));
    const challenge = crypto.createHash('sha256').update(form.get('code_verifier')).digest('base64url');
    const isValid = grant?.get('code_challenge') === challenge
      && grant.get('redirect_uri') === form.get('redirect_uri')
      && !form.has('client_id')
      && authorization === `Basic ${btoa(`${CLIENT}:${SECRET}`)}`;
    return isValid ? { access_token: this.#token(this.accessClaims), id_token: this.#token({}) } : null;
  }

  #token(claims) {
    const iat = Math.floor(Date.now() / 1000);
    const parts = [{ alg: 'ES256', kid: 'key' }, { iss: this.url, iat, exp: iat + 3600, ...this.claims, ...claims }];
    const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    const key = { key: this.#keys.privateKey, dsaEncoding: 'ieee-p1363' };
    return `${text}.${crypto.sign('sha256', Buffer.from(text), key).toString('base64url')}`;
  }
}

module.exports = { IdentityProvider };
