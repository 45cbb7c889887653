// Pages while masters die.
'use strict';

const assert = require('node:assert/strict');
const { audit, isLive, letLeave, open, shows } = require('../browser');
const { until } = require('../cluster');

module.exports = async (test, cluster) => {
  await test('without a leader pages are shown, with their age', async (tab) => {
    const [left, other] = await cluster.followers();
    const leader = await cluster.leader();
    await open(tab, left, '/');
    await shows(tab, '#active-tasks', 'shop-1');
    await cluster.kill(other);
    await cluster.kill(leader);
    await shows(tab, '#state', 'No leader');
    await tab.reload();
    await shows(tab, '#age', /not live, \d+ s old/);
    await shows(tab, '#active-tasks', 'shop-1');
    await audit(tab, 'no-leader');
    await Promise.all([cluster.restart(other), cluster.restart(leader)]);
    await isLive(tab);
    // The change is recorded.
    await tab.locator('a[href*="#term-"]').waitFor();
  });

  await test('a page leaves a frozen master', async (tab) => {
    const [frozen] = await cluster.followers();
    await open(tab, frozen, '/ui/agents');
    await isLive(tab);
    process.kill(frozen.pid, 'SIGSTOP');
    try {
      await letLeave(tab);
      await tab.waitForURL((url) => url.origin !== frozen.origin && url.pathname === '/ui/agents');
    } finally {
      process.kill(frozen.pid, 'SIGCONT');
    }
    await isLive(tab);
  });

  await test('the leader is killed, and pages name the new one by themselves', async (tab) => {
    const [follower] = await cluster.followers();
    const old = await cluster.leader();
    const onLeader = await tab.context().newPage();
    await open(tab, follower, '/');
    await open(onLeader, old, '/ui/agents');
    await shows(tab, '#state', `master ${old.id}`);
    await tab.evaluate(() => { window.notReloaded = true; });
    await Promise.all([tab, onLeader].map(letLeave));
    await cluster.kill(old);
    for (const one of [tab, onLeader]) {
      await until('the new leader is named', async () => await one.innerText('#state') === `Leader: master ${(await cluster.leader()).id}`);
    }
    assert(await tab.evaluate(() => window.notReloaded));
    assert.equal(new URL(onLeader.url()).pathname, '/ui/agents');
    await cluster.restart(old);

    // One click to its reason and stages.
    await tab.locator('a[href*="#term-"]').click();
    await shows(tab, '.changes :target', /first commit\s*\d+ ms/);
    await shows(tab, '.changes li', new RegExp(`master ${old.id} → .*old leader`));
    assert(await tab.locator('.lanes svg').count() >= 3, 'lanes of two masters, and of the outages');
  });
};
