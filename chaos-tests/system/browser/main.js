// Starts Chromium and a cluster with some of everything, and runs the tests in order. `run` calls it.
'use strict';

const { chromium } = require('playwright-core');
const { inTab } = require('./browser');
const { Cluster } = require('./cluster');
const { Framework } = require('./framework');

const PARTS = ['failover', 'pages', 'live', 'output', 'cross-site', 'actions', 'services', 'jobs', 'limits'];
const only = process.env.ONLY?.split(',');
const isWanted = (part) => only?.includes(part) ?? true;
// A name that is no file fails.
only?.forEach((part) => require(`./tests/${part}`));

const FLAGS = [
  // A browser beside the masters is no reason for an election.
  '--timing=wan',
  '--agents=3', '--agent-resources=cpus:8;mem:16384;disk:65536', '--agent-flag=--attributes=rack:r1',
  '--agent-flag=--max-stdout-size=40KB', '--master-flag=--ui=full', '--master-flag=--allocation-interval=200ms',
];
const FAILING = 'for n in 1 2 3 4 5 6; do echo "part $n of 8 written"; done; mkdir out; '
  + 'echo "warning: part 7 is slow" >&2; echo "error: orders.csv, line 4711: expected 9 fields, found 8" >&2; exit 3';

async function inhabit(cluster) {
  const quota = (cpus, mem) => ({ cpus: { value: cpus }, mem: { value: mem } });
  await cluster.call('update_quota', { quota_configs: [
    { role: 'web', guarantees: quota(8, 12288), limits: quota(20, 40960) },
    { role: 'batch', limits: quota(4, 16384) },
  ] });
  const unavailability = { start: { nanoseconds: (Date.now() + 3.5 * 864e5) * 1e6 }, duration: { nanoseconds: 864e11 } };
  await cluster.call('update_maintenance_schedule', { schedule: { windows: [{ machine_ids: [{ hostname: 'node-7.test' }], unavailability }] } });
  const store = await Framework.start(cluster, 'store', 'web');
  const reports = await Framework.start(cluster, 'reports', 'batch');
  for (const n of [1, 2, 3]) await store.launch(`shop-${n}`, 'exec sleep 900', { name: 'shop', cpus: 2, mem: 3072 });
  await reports.launch('import', 'true');
  await reports.launch('orders', FAILING, { name: 'daily orders' });
  await reports.reaches('import', 'TASK_FINISHED');
  await reports.reaches('orders', 'TASK_FAILED');
  await reports.launch('forecast', 'exec sleep 900', { cpus: 4, mem: 6144 });
  return { store, reports };
}

async function main() {
  // Names below .test are loopback, and no other name is looked up.
  const args = ['--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1', '--no-proxy-server', '--disable-gpu', '--disable-quic'];
  // The authority of the cluster is made during the run. What TLS refuses is tested in chaos-tests/tests/tls.
  args.push('--ignore-certificate-errors');
  process.env.NODE_TLS_REJECT_UNAUTHORIZED = '0';
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  const test = (...given) => inTab(browser, ...given);
  try {
    await Cluster.with(FLAGS, async (cluster) => {
      const frameworks = await inhabit(cluster);
      for (const part of PARTS.filter(isWanted)) await require(`./tests/${part}`)(test, cluster, frameworks);
    });
    if (isWanted('access')) await Cluster.with([...FLAGS, '--tls'], (cluster) => require('./tests/access')(test, cluster));
    if (isWanted('sign-on')) await require('./tests/sign-on')(test);
    if (isWanted('shop')) await require('./tests/shop')(test);
    if (isWanted('clusters')) await require('./tests/clusters')(test);
  } finally {
    await browser.close();
  }
}

// Frameworks may still be looking for a leader.
main().then(() => process.exit(0), (error) => { console.error(error); process.exit(1); });
