// The list of clusters and the pages of a placed run, on a follower of `east`. Its peer `west` runs, `north` does not.
'use strict';

const assert = require('node:assert/strict');
const fs = require('node:fs');
const os = require('node:os');
const { audit, click, isLive, open, shows } = require('../browser');
const { Cluster, until } = require('../cluster');

async function visit(test, east, west) {
  const [master] = await east.followers();
  const [peer] = west.masters;
  const openRun = async (tab) => {
    await open(tab, master, '/ui/jobs/train');
    await tab.getByRole('link', { name: /^\d{14}/ }).click();
  };

  await test('all clusters are listed, with links to their own pages', async (tab) => {
    await open(tab, master, '/');
    await click(tab, 'Clusters');
    await shows(tab, '#cluster-east', 'this cluster');
    await shows(tab, '#cluster-west', /Free CPUs\s*4 of 4/);
    await shows(tab, '#cluster-north', /unreachable.*No answer is known/);
    assert.equal(await tab.locator('#cluster-north dd').count(), 0);
    await audit(tab, 'clusters');
    await click(tab, 'west');
    await shows(tab, '.brand', 'west');
    await shows(tab, 'footer', 'Regency');
    // It calls no peer.
    assert.equal(await tab.getByRole('link', { name: 'Clusters' }).count(), 0);
  });

  await test('a placed run names its cluster, and links to no task of its home', async (tab) => {
    const jobs = [
      { id: 'train', run: { cmd: 'exec sleep 900', cpus: 1, mem: 32, count: 2, clusters: ['west'] } },
      { id: 'report', run: { cmd: 'true' }, dependencies: [{ id: 'train' }] },
    ];
    for (const [path, body] of [['/regency/jobs', jobs], ['/regency/jobs/train/runs', {}]]) {
      await until(`${path} is accepted`, async () => {
        const answer = await east.post(master, path, body);
        assert(answer.ok, await answer.text());
        return true;
      });
    }
    await openRun(tab);
    await shows(tab, '.workflow text', 'running 0 of 2 in west');
    await shows(tab, '[aria-label=attempts] td', 'east');
    assert.equal(await tab.locator('[aria-label=attempts] a').count(), 0);
    await click(tab, 'west');
    await shows(tab, '#cluster-west', /Free CPUs\s*2 of 4/);
  });

  await test('a silent peer keeps its last answer, and its run is unknown until it returns', async (tab) => {
    await open(tab, master, '/ui/clusters');
    await isLive(tab);
    await west.kill(peer);
    await shows(tab, '#cluster-west', /unreachable.*Its last answer, .* s ago.*2 of 4/);
    await shows(tab, '#cluster-east', '2 peer-cluster-unreachable');
    await audit(tab, 'clusters-unreachable');
    await open(tab, master, '/ui/jobs/train');
    await shows(tab, 'tr', /unknown\s*west/);
    await audit(tab, 'job-unknown');
    await openRun(tab);
    await shows(tab, '#reason', 'regency job give-up train');
    await audit(tab, 'job-run-unknown');
    await west.restart(peer);
    await shows(tab, '.heading', 'running');
  });

  await test('a master without a leader still lists the peers', async (tab) => {
    for (const other of east.masters.filter((it) => it !== master)) await east.kill(other);
    await open(tab, master, '/ui/clusters');
    await shows(tab, '#cluster-east .badge', 'unreachable');
    await shows(tab, '#cluster-west .badge', /^reachable/);
    await audit(tab, 'clusters-without-leader');
  });
}

module.exports = async (test) => {
  const dir = fs.mkdtempSync(`${os.tmpdir()}/peers-`);
  const flags = (name, peers) => {
    const file = `${dir}/${name}.json`;
    fs.writeFileSync(file, JSON.stringify({ peers }));
    return ['--timing=wan', '--agents=1', '--agent-resources=cpus:4;mem:4096', `--master-flag=--cluster=${name}`, `--master-flag=--peer-clusters=${file}`];
  };
  try {
    await Cluster.with([...flags('west', [{ name: 'east', masters: [] }]), '--masters=1'], (west) => {
      // The address of an agent is of this test, and no master answers there.
      const peers = [{ name: 'west', masters: [west.masters[0].http] }, { name: 'north', masters: [west.agents[0].http] }];
      return Cluster.with(flags('east', peers), (east) => visit(test, east, west));
    });
  } finally {
    fs.rmSync(dir, { recursive: true });
  }
};
