// The three logins at a real OpenID provider: of a pipeline, of a terminal, and on the pages.
'use strict';

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const { audit, click, isLive, shows } = require('../browser');
const { Cluster, until } = require('../cluster');
const { Provider } = require('../provider');

const OPTIONS = { ignoreHTTPSErrors: true };

function settings(provider, pagesUrl) {
  const { issuer, secret } = provider;
  return JSON.stringify({
    pages_url: pagesUrl,
    providers: [{ name: 'company', issuer, client_id: 'pages', client_secret: secret, device_client_id: 'terminal', scopes: ['groups'] }],
    rules: [
      { provider: 'company', audience: 'regency', claims: { repository_id: 7 }, principal: 'admin', ttl_seconds: 900 },
      { provider: 'company', audience: 'regency', claims: { repository_id: 8 }, principal: 'busy', tokens_max: 1 },
      { provider: 'company', claims: { groups: 'shop' }, principal: 'shop' },
      { provider: 'company', claims: { groups: 'ops' }, principal: 'admin' },
    ],
  });
}

async function logins(test, cluster, provider, dir) {
  const leader = await cluster.leader();
  const [first, named] = await cluster.followers();
  const callback = `${named.origin}/ui/login/callback`;
  await provider.serve(callback, 'RS256');
  fs.writeFileSync(`${dir}/sign-on.json`, settings(provider, named.origin));
  for (const master of cluster.masters) await until('the file is reloaded', async () => (await fetch(`${master.origin}/ui/login`)).ok);
  const secrets = [provider.secret];

  // Runs `regency` for a user with a home of their own. The result has the process too.
  const regency = (user, ...args) => {
    const env = { HOME: `${dir}/${user}`, REGENCY_MASTERS: `${first.http},${named.http}`, REGENCY_TLS_CA: `${cluster.dir}/tls/ca.pem` };
    let child;
    const result = new Promise((resolve) => { child = execFile(process.env.REGENCY, args, { env }, (error, stdout, stderr) => resolve({ failed: Boolean(error), text: stdout + stderr })); });
    return Object.assign(result, { child });
  };
  const prints = async (command, pattern) => assert.match((await command).text, pattern);
  const logInJob = (user, jwt, ...flags) => {
    secrets.push(jwt);
    fs.writeFileSync(`${dir}/jwt`, `\ufeff${jwt}\r\n`);
    return regency(user, 'login', `--jwt-file=${dir}/jwt`, ...flags);
  };

  await test('a pipeline logs in with its JWT, and a wrong one is refused with the reason', async () => {
    await prints(regency('ci', 'service', 'list'), /401/);
    const now = Math.floor(Date.now() / 1000);
    for (const [jwt, reason] of [
      [provider.jobToken({ iss: 'http://127.0.0.1:1' }), /has the issuer "http:\/\/127.0.0.1:1"/],
      [provider.jobToken({ aud: 'vault' }), /has the audience "vault"/],
      [provider.jobToken({}, { alg: 'none' }), /has the algorithm "none"/],
      [provider.jobToken({}, { alg: 'HS256' }), /has the algorithm "HS256"/],
      [provider.jobToken({ exp: now - 300 }), /expired 3\d\d s ago/],
      [provider.jobToken({ nbf: now + 300 }), /becomes valid only in/],
      [provider.jobToken({ repository_id: '77' }), /its claim 'repository_id' is "77"/],
    ]) await prints(logInJob('ci', jwt), reason);
    await prints(logInJob('ci', provider.jobToken()), /^logged in as admin until/);
    fs.mkdirSync(`${dir}/shop`);
    fs.writeFileSync(`${dir}/shop/all.yaml`, 'application: shop\n---\n{id: web, cmd: "true", instances: 0}');
    await prints(regency('ci', 'apply', `${dir}/shop`, '--prune'), /deployed/);
    assert((await cluster.post(leader, '/v2/apps', { id: 'payroll', cmd: 'true', instances: 0 })).ok);
    await prints(regency('ci', 'audit'), /admin +log_in +\w+ http:\S+ repo:acme\/shop/);
    await prints(regency('ci', 'service', 'list', `--masters=${leader.http}`), /401/);

    const file = `--token-file=${dir}/busy.token`;
    const busy = provider.jobToken({ repository_id: '8' });
    await prints(logInJob('busy', busy, `--token-file=${cluster.dir}/tls/admin.token`), /is not overwritten/);
    await prints(logInJob('busy', busy, file), /logged in as busy/);
    const token = fs.readFileSync(`${dir}/busy.token`, 'utf8').trim();
    secrets.push(token);
    await prints(logInJob('busy', busy, file), /as many as tokens_max/);
    await prints(regency('busy', 'logout', file), /^logged out/);
    assert.equal((await fetch(`${leader.origin}/regency/identity`, { headers: { Authorization: `Bearer ${token}` } })).status, 401);
    await prints(logInJob('busy', busy, file), /logged in as busy/);
  });

  await test('a person logs in from a terminal', async (tab) => {
    const login = regency('ann', 'login');
    const prompt = await Promise.race([new Promise((resolve) => login.child.stderr.once('data', resolve)), login.then(({ text }) => text)]);
    assert.match(prompt, /^open /);
    await tab.goto(prompt.split(' ')[1]);
    await shows(tab, 'code', prompt.trim().split(' ').at(-1));
    await click(tab, 'Continue', 'button');
    await provider.logIn(tab, 'ann');
    await prints(login, /logged in as shop until/);
    await prints(regency('ann', 'token', 'self'), /shop .* ann +login at company/);
  });

  await test('the pages refuse a stranger, and a callback that another browser has begun', async (tab) => {
    await tab.goto(`${named.origin}/ui`);
    await click(tab, 'Log in with company');
    await provider.logIn(tab, 'gus');
    await shows(tab, '.note', 'its claim \'groups\' is ["guests"]');
    await audit(tab, 'login-refused');
    await tab.goto(`${callback}?state=other&code=other`);
    await shows(tab, '.note', 'not begun in this browser');
    assert.match((await fetch(`${named.origin}/ui?login=password`)).headers.get('www-authenticate'), /^Basic/);
  }, OPTIONS);

  await test('a login begins at one master and ends at another, after a rotation; an outage ends no session', async (tab) => {
    const oldToken = provider.jobToken();
    await provider.serve(callback, 'ES256');
    await tab.goto(`${first.origin}/ui/services?application=shop`);
    await audit(tab, 'login');
    const start = await tab.getByRole('link', { name: 'Log in with company' }).getAttribute('href');
    await tab.goto(start.replace(named.origin, first.origin));
    await provider.logIn(tab, 'olga');
    await click(tab, 'admin');
    await tab.waitForURL(`${named.origin}/ui/services?application=shop`);
    await shows(tab, 'table', '/web');
    assert.doesNotMatch(await tab.innerText('table'), /payroll/);
    await audit(tab, 'application');
    const cookies = (await tab.context().cookies()).filter(({ name }) => name.includes('regency'));
    assert.deepEqual(cookies.map(({ name, httpOnly, secure, sameSite }) => [name, httpOnly, secure, sameSite]), [['__Host-regency-token', true, true, 'Lax']]);
    secrets.push(cookies[0].value);
    const withCookie = (path, options, headers) => fetch(named.origin + path, { ...options, headers: { Cookie: `__Host-regency-token=${cookies[0].value}`, ...headers } });
    assert.equal((await withCookie('/v2/apps/web', { method: 'DELETE' }, { 'Sec-Fetch-Site': 'same-site' })).status, 403);
    await prints(logInJob('late', oldToken), /fits none of its provider's keys/);

    provider.stop();
    await cluster.kill(leader);
    await until('a login says what is down', async () => /keys cannot be read: .* does not answer/.test((await logInJob('late', provider.jobToken({}, { kid: 'next' }))).text));
    await prints(regency('ci', 'service', 'scale', 'web', '0'), /deployed/);
    await click(tab, 'Show all');
    await shows(tab, 'table', '/payroll');
    await isLive(tab);
    await click(tab, 'Log out', 'button');
    await shows(tab, 'h1', 'Log in');
    await until('the token has ended', async () => (await withCookie('/regency/identity')).status === 401);
  }, OPTIONS);

  for (const { log } of cluster.masters) {
    const text = fs.readFileSync(log, 'utf8');
    assert.deepEqual(secrets.filter((secret) => text.includes(secret.slice(-30))), [], log);
  }
}

module.exports = async (test) => {
  const dir = fs.mkdtempSync(`${os.tmpdir()}/sign-on-`);
  const provider = await Provider.listen();
  try {
    fs.writeFileSync(`${dir}/sign-on.json`, settings(provider), { mode: 0o600 });
    const flags = ['--tls', '--timing=wan', '--agents=1', `--master-flag=--sign-on=${dir}/sign-on.json`];
    await Cluster.with(flags, (cluster) => logins(test, cluster, provider, dir));
  } finally {
    provider.stop();
    fs.rmSync(dir, { recursive: true });
  }
};
