// What tasks write and what they are called.
'use strict';

const assert = require('node:assert/strict');
const fs = require('node:fs');
const { click, isLive, open, shows } = require('../browser');
const { until } = require('../cluster');
const { Framework } = require('../framework');

const NAME = '<script>alert(1)</script><img src=x onerror=alert(2)>"\'&amp;';
// Ids and names of files have no slashes.
const ID = '<script><img src=x>"?#%41&é';

module.exports = async (test, cluster, { store }) => {
  const [master] = await cluster.followers();

  await test('stdout is read, followed and downloaded, all through the master', async (tab) => {
    const hosts = new Set();
    tab.on('request', (request) => hosts.add(new URL(request.url()).host));
    const gate = `${cluster.dir}/gate`;
    const after = (n) => `until [ -e '${gate}${n}' ]; do sleep 0.1; done`;
    const command = `seq 15000; ${after(1)}; printf 'caf\\303\\251 \\377 done\\n'; ${after(2)}; seq -f ${'€'.repeat(31)}%06g 20000; echo end`;
    await store.launch('talker', command, { inGroup: true });
    await open(tab, master, store.pageOf('talker'));
    await shows(tab, 'pre', '15000');
    await tab.reload();
    fs.writeFileSync(`${gate}1`, '');
    const stdout = tab.locator('.file', { has: tab.getByRole('heading', { name: 'stdout' }) });
    await shows(tab, 'pre', 'done');
    const tail = await stdout.locator('pre').textContent();
    const [download] = await Promise.all([tab.waitForEvent('download'), click(stdout, 'Download')]);
    const whole = fs.readFileSync(await download.path(), 'utf8');
    assert(whole.includes('14999\n15000\ncafé \ufffd done\n'));
    await click(stdout, 'Earlier');
    await tab.waitForURL(/end=/);
    assert(await tab.textContent('pre') + tail === whole, 'the parts are not the file');

    // More than the agent keeps of rotated output.
    await click(tab, 'End of file');
    await shows(tab, 'pre', 'done');
    fs.writeFileSync(`${gate}2`, '');
    await shows(tab, 'pre', /bytes skipped[^]*20000\nend/);
    assert.equal(await tab.locator('.scroll').evaluate((box) => box.scrollTop), 0, 'the end is in view');

    // Its parts begin within characters, and the oldest is short.
    await store.reaches('talker', 'TASK_FINISHED');
    await tab.reload();
    const kept = Buffer.from(await (await cluster.get(master, await tab.getAttribute('a[download]', 'href'))).arrayBuffer()).toString();
    let parts = await tab.textContent('pre');
    for (const earlier = tab.getByRole('link', { name: 'Earlier' }); await earlier.count();) {
      await open(tab, master, await earlier.getAttribute('href'));
      parts = await tab.textContent('pre') + parts;
    }
    assert(parts === kept, `the parts have ${parts.length} characters, what is kept of the file has ${kept.length}`);
    assert.deepEqual([...hosts], [master.http]);
  });

  await test('a task named <script>… stays text everywhere', async (tab) => {
    const isText = async (text, selector = 'main') => {
      await shows(tab, selector, text);
      assert.equal(await tab.locator('body script, main img, [onerror], [href^=javascript]').count(), 0, tab.url());
    };
    await open(tab, master, '/ui/tasks');
    await isLive(tab);
    const odd = await Framework.start(cluster, NAME, 'odd', { hostname: NAME, webui_url: 'javascript:alert(3)' });
    const variables = Object.entries({ NAME, ID }).map(([name, value]) => ({ name, value }));
    const command = { value: 'echo "$NAME" >"$ID.html"; while echo "$NAME"; do sleep 1; done', environment: { variables } };
    await odd.launch(ID, '', { name: NAME, command, labels: { labels: [{ key: NAME, value: NAME }] } });
    await isText(NAME);
    const agent = (await odd.reaches(ID, 'TASK_RUNNING')).agent_id.value;
    await odd.want(true);
    const paths = ['/', '/ui/frameworks', '/ui/offers', odd.page, `${odd.page}/teardown`, `/ui/agents/${agent}`, `/ui/agents/${agent}/drain`];
    for (const path of [...paths, `${odd.pageOf(ID)}/kill`, `/ui/tasks?search=${encodeURIComponent(NAME)}`]) {
      await open(tab, master, path);
      await isText(NAME);
    }
    await click(tab, ID);
    await until('output is appended', () => tab.locator('pre').last().evaluate((pre) => pre.childNodes.length > 1));
    await isText(NAME, 'pre');
    await isLive(tab);
    await click(tab, 'Sandbox');
    await isText(`${ID}.html`, 'td');
    await click(tab, `${ID}.html`);
    await isText(NAME, 'pre');
    const { headers } = await cluster.get(master, await tab.getAttribute('a[download]', 'href'));
    assert.match(headers.get('Content-Disposition'), /^attachment/);
    assert.equal(headers.get('Content-Type'), 'application/octet-stream');
    assert.equal(headers.get('X-Content-Type-Options'), 'nosniff');
    assert.match(headers.get('Content-Security-Policy'), /sandbox/);
    await odd.call('teardown');
  });
};
