// Updates without reloading.
'use strict';

const assert = require('node:assert/strict');
const { click, isLive, open, shows } = require('../browser');
const { until } = require('../cluster');

module.exports = async (test, cluster, { store }) => {
  const [master] = await cluster.followers();
  const counts = (name, n) => until(`${name} is ${n}`, async () => await cluster.metric(master, `regency_master_${name}`) === n);

  await test('a launched task appears within 2 s, and nobody is disturbed', async (tab) => {
    await open(tab, master, '/ui/tasks');
    await isLive(tab);
    await tab.getByRole('searchbox').fill('half a wo');
    await tab.getByRole('link', { name: 'shop-2' }).focus();
    // A loaded machine may delay some launches, so three in a row have to be in time.
    const took = [];
    while (took.length < 3 || Math.max(...took.slice(-3)) > 2000) {
      assert(took.length < 20, `too slow: ${took} ms`);
      const sentAt = await store.launch(`quick-${took.length}`, 'true');
      await shows(tab, 'td', `quick-${took.length}`);
      took.push(Date.now() - sentAt);
    }
    console.log(`    from the launch to the row: ${took.join(', ')} ms`);
    assert.equal(await tab.innerText(':focus'), 'shop-2');
    assert.equal(await tab.getByRole('searchbox').inputValue(), 'half a wo');
  });

  await test('eight tabs work at once over one stream', async (paused) => {
    const paths = ['/', '/ui', '/ui/tasks', '/ui/tasks', store.page, store.page, '/ui/roles', '/ui/roles'];
    const tabs = [];
    for (const path of paths) {
      tabs.push(await paused.context().newPage());
      await open(tabs.at(-1), master, path);
    }
    await open(paused, master, '/ui/tasks');
    await click(paused, 'Pause', 'button');
    await store.launch('everywhere', 'true');
    await cluster.call('update_weights', { weight_infos: [{ role: 'everywhere', weight: 2 }] });
    for (const tab of tabs) await shows(tab, 'td', 'everywhere');
    await counts('page_streams', 1);
    await counts('pages_watched', 4);
    assert.doesNotMatch(await paused.innerText('main'), /everywhere/);

    // The stream does not end with the tab that began it.
    for (const tab of tabs) await tab.close({ runBeforeUnload: true });
    await click(paused, 'Resume', 'button');
    await shows(paused, 'td', 'everywhere');
    await store.launch('last', 'true');
    await shows(paused, 'td', 'last');
  });

  await test('a browser without shared workers gets updates; nothing is rendered for nobody', async (tab) => {
    await tab.addInitScript(() => { delete window.SharedWorker; });
    await open(tab, master, '/ui/tasks');
    await store.launch('alone', 'true');
    await shows(tab, 'td', 'alone');
    await tab.close();
    await counts('page_streams', 0);
    await counts('pages_watched', 0);
  });
};
