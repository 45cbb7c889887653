// The pages of the apps and jobs in shop.yaml, with their pool, volume and agent group, on a follower.
'use strict';

const assert = require('node:assert/strict');
const { audit, click, open, shows } = require('../browser');
const { Cluster, until } = require('../cluster');

const FLAGS = ['--timing=wan', '--agent-groups', '--master-flag=--ui=full', '--master-flag=--autoscale-interval=1s'];

async function overview(tab, master) {
  await open(tab, master, '/');
  await shows(tab, '#service-counts', '3 running');
  await shows(tab, '#job-counts', /1 running\s*1 succeeded/);
  await shows(tab, '#problems', 'scaling-at-maximum');
  await shows(tab, '#services tr', /thumbnails\s*running\s*2 of 2/);
  assert.doesNotMatch(await tab.innerText('main'), /marathon|metronome|shop_web|web\.shop/);
  await audit(tab, 'shop-overview');
  await click(tab.locator('#job-counts'), '1 succeeded');
  await shows(tab, '.search', '1 of 2');
  await click(tab, 'Services');
  await click(tab, '/shop');
  await shows(tab, 'h1', 'Group /shop');
  await shows(tab, '.search', '2 of 2');
  await audit(tab, 'shop-group');
}

async function service(tab, master, cluster) {
  await open(tab, master, '/ui/services/shop/web');
  const { endpoints } = await (await cluster.get(master, '/regency/endpoints?app=/shop/web')).json();
  assert.equal(endpoints.length, 2);
  for (const { address, port } of endpoints) await shows(tab, '#endpoints', `${address}:${port}`);
  await shows(tab, '#endpoints', 'Host(`shop.example`)');
  await shows(tab, '#checks tr', /health.*HTTP.*5 s/);
  await shows(tab, '#logs pre', 'GET / HTTP');
  await audit(tab, 'shop-web');
  await open(tab, master, '/ui/services/shop/db');
  await shows(tab, '#mounts tr', /data\s*persistent volume of 200 MB/);
  await shows(tab, '#volumes', 'in use');
  await shows(tab, '#logs pre', '<b>ready</b> after 42 ms');
  assert.equal((await tab.innerText('.command')).split('\n').length, 4);
  await audit(tab, 'shop-db');
  await click(tab, 'stdout');
  await shows(tab, 'h1', 'Files on');
  await shows(tab, 'pre', 'after 42 ms');
}

async function editor(tab, master) {
  for (const id of ['thumbnails', 'shop/web', 'shop/db']) {
    await open(tab, master, `/ui/actions/edit/${id}`);
    const text = await tab.getByLabel('Definition').inputValue();
    assert(text.startsWith(`id: /${id}\n`), text);
    assert.doesNotMatch(text, /backoffSeconds|upgradeStrategy|role: .\*/);
    await click(tab, 'Preview', 'button');
    await shows(tab, '.note', 'This changes nothing');
  }
  await audit(tab, 'shop-edit');
}

async function chart(tab, master) {
  // A sorted page is not live, so a late response of the leader cannot remove the chart during the audit.
  await until('the page has a chart', async () => {
    await open(tab, master, '/ui/services/thumbnails?sort=ID');
    return tab.locator('.chart').count();
  });
  for (const label of [/^0$/, 'min 1', 'max 2']) await shows(tab, '.chart text', label);
  assert.equal(await tab.locator('.chart time').count(), 2);
  assert(await tab.locator('.chart .instances').evaluate((line) => line.getBBox().y > 0), 'the line is on the edge');
  await audit(tab, 'shop-autoscale');
}

async function pools(tab, master, cluster) {
  await open(tab, master, '/ui/pools');
  await shows(tab, 'tr', /shop.*cpus 3, guarantee 4/);
  await audit(tab, 'pools');
  await click(tab, '* (no pool)');
  await shows(tab, '#services', '/thumbnails');
  assert.doesNotMatch(await tab.innerText('main'), /shop/);
  await click(tab, 'Pools');
  await click(tab, 'shop');
  await shows(tab, '#services', '/shop/web');
  await audit(tab, 'pool');
  await click(tab.locator('#jobs'), 'shop.reindex');
  await shows(tab, 'dl', /256 MB mem.*Pools\s*shop/);
  await cluster.command('job', 'stop', 'shop.reindex');
  await shows(tab, 'tr', '0 of 2, 2 stopped');
}

async function volumes(tab, master, cluster) {
  await open(tab, master, '/ui/agents');
  await click(tab, 'Volumes');
  await shows(tab, 'tr', /in use\s*.shop.db.*200 MB/);
  await audit(tab, 'volumes');
  await cluster.command('service', 'scale', 'shop/db', '0');
  await shows(tab, 'tr', /idle\s*.shop.db/);
}

async function agentGroups(tab, master, cluster) {
  await open(tab, master, '/ui/agents');
  await click(tab, 'Agent groups');
  await shows(tab, 'main', 'No agent groups');
  await cluster.command('agents', 'group', 'set', 'workers', '--resources=cpus:1;mem:512', '--min=1', '--max=3');
  await shows(tab, 'tr', /workers\s*1, 1 wanted/);
  await shows(tab, '#machines-of-workers', 'running');
  await audit(tab, 'agent-groups');
  await tab.locator('#machines-of-workers a').click();
  await shows(tab, 'dl', 'workers');
}

const TESTS = {
  'the overview is about apps, jobs and problems': overview,
  'a service shows its endpoints, checks, volumes and logs': service,
  'the editor has the short form, which reads back unchanged': editor,
  'the chart of an autoscaled app has axes and bounds': chart,
  'a pool links to its work': pools,
  'the page of volumes follows their use': volumes,
  'an agent group lists its machines, with links to their agents': agentGroups,
};

module.exports = (test) => Cluster.with(FLAGS, async (cluster) => {
  await cluster.command('pool', 'set', 'shop', '--guarantee=cpus:4');
  await cluster.command('apply', `${__dirname}/shop.yaml`);
  for (const job of ['shop.report', 'shop.reindex']) await cluster.command('job', 'run', '--detach', job);
  const [master] = await cluster.followers();
  for (const [name, visit] of Object.entries(TESTS)) await test(name, (tab) => visit(tab, master, cluster));
});
