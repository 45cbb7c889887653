// An OpenID provider on loopback, by the package oidc-provider. People log in with any password.
'use strict';

const { generateKeyPairSync, randomUUID, sign } = require('node:crypto');
const { once } = require('node:events');
const http = require('node:http');
const { pathToFileURL } = require('node:url');

const GROUPS = { ann: ['shop'], olga: ['shop', 'ops'], gus: ['guests'] };
const TEN_MINUTES = 600;

class Provider {
  secret = randomUUID();

  // Listens, so that the issuer is known before the clients are.
  static async listen() {
    const provider = new Provider();
    provider.server = http.createServer((request, response) => provider.handle(request, response));
    await once(provider.server.listen(0, '127.0.0.1'), 'listening');
    provider.issuer = `http://127.0.0.1:${provider.server.address().port}`;
    return provider;
  }

  // Serves with one new key, of the algorithm RS256 or ES256.
  async serve(callback, algorithm) {
    const { default: OidcProvider } = await import(pathToFileURL(require.resolve('oidc-provider')));
    const { privateKey } = algorithm === 'RS256' ? generateKeyPairSync('rsa', { modulusLength: 2048 }) : generateKeyPairSync('ec', { namedCurve: 'P-256' });
    this.key = { privateKey, header: { alg: algorithm, kid: randomUUID() } };
    const provider = new OidcProvider(this.issuer, {
      clients: [
        { client_id: 'pages', client_secret: this.secret, redirect_uris: [callback] },
        { client_id: 'terminal', token_endpoint_auth_method: 'none', response_types: [], redirect_uris: [], grant_types: ['urn:ietf:params:oauth:grant-type:device_code'] },
      ],
      clientDefaults: { id_token_signed_response_alg: algorithm },
      jwks: { keys: [{ ...privateKey.export({ format: 'jwk' }), ...this.key.header }] },
      cookies: { keys: [this.secret] },
      features: { deviceFlow: { enabled: true } },
      pkce: { required: () => true },
      claims: { openid: ['sub'], groups: ['groups'] },
      conformIdTokenClaims: false,
      ttl: Object.fromEntries(['AccessToken', 'DeviceCode', 'Grant', 'IdToken', 'Interaction', 'Session'].map((kind) => [kind, TEN_MINUTES])),
      findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups: GROUPS[sub] }) }),
    });
    this.handle = provider.callback();
  }

  // The token of a CI job, signed with the key that the provider publishes.
  jobToken(claims, header) {
    const usual = { iss: this.issuer, aud: 'regency', sub: 'repo:acme/shop', repository_id: '7', exp: Math.floor(Date.now() / 1000) + TEN_MINUTES };
    const parts = [{ ...this.key.header, ...header }, { ...usual, ...claims }];
    const message = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    const signature = sign('sha256', Buffer.from(message), { key: this.key.privateKey, dsaEncoding: 'ieee-p1363' });
    return `${message}.${signature.toString('base64url')}`;
  }

  // Fills in the provider's own pages for a login and for consent.
  async logIn(tab, person) {
    await tab.fill('[name=login]', person);
    await tab.fill('[name=password]', 'any');
    await tab.getByRole('button', { name: 'Sign-in' }).click();
    await tab.getByRole('button', { name: 'Continue' }).click();
  }

  stop() {
    this.server.close();
    this.server.closeAllConnections();
  }
}

module.exports = { Provider };
