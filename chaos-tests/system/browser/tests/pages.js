// Every page, and the ways to a reason.
'use strict';

const assert = require('node:assert/strict');
const { audit, click, open, shows } = require('../browser');

module.exports = async (test, cluster, { store, reports }) => {
  await test('every page passes axe-core, light and dark, and fits a narrow window', async (tab) => {
    const agent = (await store.reaches('shop-1', 'TASK_RUNNING')).agent_id.value;
    const leader = await cluster.leader();
    await store.want(true);
    const pages = [
      ['overview', '/', 'daily orders'], ['offers', '/ui/offers', 'store'], ['roles', '/ui/roles', 'cpus 6, guarantee 8, limit 20'],
      ['masters', '/ui/masters', 'Changes of leader'], ['maintenance', '/ui/maintenance', 'in 3 d'],
      ['agents', '/ui/agents', 'rack:r1'], ['agent', `/ui/agents/${agent}`, 'shop-1'],
      ['frameworks', '/ui/frameworks', '25.0%'], ['framework', reports.page, 'forecast'], ['action', `${store.page}/teardown`, 'kills 3 tasks'],
      ['kill', `${store.pageOf('shop-1')}/kill`, 'kills the task'], ['drain', `/ui/agents/${agent}/drain`, 'Nothing is offered'],
      ['tasks', '/ui/tasks', '6 of 6'], ['task', reports.pageOf('orders'), 'part 6 of 8'],
      ['clusters-alone', '/ui/clusters', 'calls no peers'],
    ];
    for (const [name, path, text] of pages) {
      await open(tab, leader, path);
      await shows(tab, 'main', text);
      await audit(tab, name);
    }
    await open(tab, leader, reports.pageOf('orders'));
    for (const [name, link, text] of [['files', 'Sandbox', 'out/'], ['file', 'stdout', 'part 6 of 8']]) {
      await click(tab, link);
      await shows(tab, 'main', text);
      await audit(tab, name);
    }
    await open(tab, leader, '/ui/maintenance');
    assert.match(await tab.locator('time[title]').first().evaluate((time) => getComputedStyle(time, '::before').content), /T\d\d:\d\d/);
    await tab.goto(leader.origin + store.pageOf('nobody'));
    await shows(tab, 'main', 'Not Found');
    await audit(tab, 'not-found');
    await store.want(false);
  });

  const [follower] = await cluster.followers();

  await test('without script: one click to stderr, search and order', async (tab) => {
    await open(tab, follower, '/');
    await shows(tab, '#age', / s old/);
    await click(tab.locator('#failed-tasks'), 'orders');
    await shows(tab, 'pre', 'expected 9 fields');
    await click(tab, 'Tasks');
    await tab.getByRole('searchbox').fill('running STORE');
    await click(tab, 'Search', 'button');
    await shows(tab, '.search', '3 of 6');
    for (const order of ['ascending', 'descending']) {
      await click(tab, 'ID');
      await shows(tab, `[aria-sort=${order}]`, 'ID');
    }
    await tab.waitForLoadState();
    assert.deepEqual(await tab.locator('td:nth-child(2)').allInnerTexts(), ['shop-3', 'shop-2', 'shop-1']);
  }, { javaScriptEnabled: false });

  await test('by keyboard to why a framework gets no offers, which is live on a follower', async (tab) => {
    await open(tab, follower, '/ui/frameworks?search=reports');
    await tab.keyboard.press('Tab');
    await shows(tab, ':focus', 'Skip to content');
    await tab.keyboard.press('Enter');
    for (let n = 0; await tab.evaluate(() => document.activeElement.textContent) !== 'reports'; n++) {
      assert(n < 25, 'the link is not reached');
      await tab.keyboard.press('Tab');
    }
    await tab.keyboard.press('Enter');
    await shows(tab, '#why .note', /suppress/i);
    await cluster.call('update_quota', { quota_configs: [{ role: 'batch', limits: { cpus: { value: 4 }, mem: { value: 6144 } } }] });
    await reports.want(true);
    await shows(tab, '#why .note', /limit/);
    await reports.want(false);
  });
};
