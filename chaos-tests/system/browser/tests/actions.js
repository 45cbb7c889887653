// Kill, teardown and drain on a follower's pages.
'use strict';

const assert = require('node:assert/strict');
const { click, open, shows } = require('../browser');

module.exports = async (test, cluster, { store, reports }) => {
  const [follower] = await cluster.followers();
  // Under a name browsers send Origin but no Sec-Fetch-Site, as to any host without TLS but loopback.
  const named = { origin: follower.origin.replace('127.0.0.1', 'master.test') };
  const act = async (tab, action, effect) => {
    await click(tab, `${action}…`);
    await shows(tab, 'form', effect);
    await click(tab, action, 'button');
  };

  await test('kill says what it will do, and does it when confirmed', async (tab) => {
    await open(tab, named, store.pageOf('shop-1'));
    await click(tab, 'Kill task…');
    await click(tab, 'Cancel');
    await shows(tab, '.heading', 'RUNNING');
    await act(tab, 'Kill task', 'kills the task');
    await shows(tab, '.heading', 'KILLED');
    await store.reaches('shop-1', 'TASK_KILLED');
  });

  await test('teardown works without script', async (tab) => {
    await open(tab, follower, reports.page);
    await act(tab, 'Tear down framework', 'kills 1 task on 1 agent');
    await shows(tab, '.heading', 'completed');
    const again = await tab.request.post(`${tab.url()}/teardown`);
    assert.equal(again.status(), 400);
    assert.match(await again.text(), /refused.*No framework found/);
  }, { javaScriptEnabled: false });

  await test('an agent is drained and reactivated', async (tab) => {
    await open(tab, follower, `/ui/agents/${store.statuses.get('shop-2').agent_id.value}`);
    await act(tab, 'Drain agent', /kills \d tasks? of 1 framework/);
    await store.reaches('shop-2', 'TASK_KILLED');
    await shows(tab, '.heading .badge', 'drained');
    await act(tab, 'Reactivate agent', 'offered to frameworks again');
    await shows(tab, '.heading .badge', /^active/);
  });
};
