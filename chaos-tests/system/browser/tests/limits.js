// The flags of the pages.
'use strict';

const assert = require('node:assert/strict');
const { isLive, open, shows } = require('../browser');
const { until } = require('../cluster');

module.exports = async (test, cluster, { store }) => {
  const [master] = await cluster.followers();
  const teardown = async () => (await cluster.post(master, `${store.page}/teardown`)).status;

  await test('pages are read-only by default, and limits hold', async (tab) => {
    await cluster.kill(master);
    await cluster.restart(master, '--ui-live-pages-max=1', '--ui-streams-max=3');
    await open(tab, master, store.page);
    await isLive(tab);
    assert.doesNotMatch(await tab.innerText('main'), /Tear down/);
    assert.equal(await teardown(), 403);
    const second = await tab.context().newPage();
    await open(second, master, '/ui/roles');
    await until('a page is refused', () => cluster.metric(master, 'regency_master_page_limits_reached_total{reason="live_pages"}'));
    await shows(second, '#age', 'not live');
    const streams = await Promise.all([1, 2, 3, 4].map(() => cluster.get(master, '/ui/live')));
    assert.match(await streams.find(({ status }) => status === 503).text(), /--ui-streams-max/);
  });

  await test('with --ui=off there are no pages', async (tab) => {
    await cluster.kill(master);
    await cluster.restart(master, '--ui=off');
    await open(tab, master, '/');
    await shows(tab, 'body', '/regency/status');
    assert.equal((await cluster.get(master, '/ui/tasks')).status, 404);
    assert.equal(await teardown(), 404);
  });
};
