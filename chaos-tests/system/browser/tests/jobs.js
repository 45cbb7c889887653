// The pages of jobs, on a follower.
'use strict';

const assert = require('node:assert/strict');
const { audit, click, open, shows } = require('../browser');
const { until } = require('../cluster');

module.exports = (test, cluster) => test('a workflow is drawn, and its failure has stderr and a retry', async (tab) => {
  const [master] = await cluster.followers();
  const job = (id, cmd, ...parents) => ({
    id, run: { cmd, cpus: 0.1, mem: 32 }, dependencies: parents.map((parent) => ({ id: parent })),
  });
  const jobs = [
    { ...job('extract', 'true'), schedules: [{ id: 'yearly', cron: '30 2 29 2 *', timezone: 'Europe/Berlin' }] },
    job('orders', 'echo "<b>no such $((6 * 7))</b>" >&2; exit 1', 'extract'),
    job('customers', 'true', 'extract'),
    job('report', 'true', 'orders', 'customers'),
  ];
  for (const [path, body] of [['/regency/jobs', jobs], ['/regency/jobs/extract/runs', {}]]) {
    await until(`${path} is accepted`, async () => {
      const answer = await cluster.post(master, path, body);
      assert(answer.ok, await answer.text());
      return true;
    });
  }
  await open(tab, master, '/ui/jobs');
  await shows(tab, 'tr', /report\s*skipped/);
  await audit(tab, 'jobs');
  await open(tab, master, '/ui/jobs/orders');
  await shows(tab, 'main svg', 'customers');
  await audit(tab, 'job');
  await tab.getByRole('link', { name: /^\d{14}/ }).click();
  await shows(tab, 'pre', '<b>no such 42</b>');
  await audit(tab, 'job-run');
  const repair = await cluster.post(master, '/regency/jobs', [job('orders', 'true', 'extract')]);
  assert(repair.ok, await repair.text());
  await click(tab, 'Retry…');
  await shows(tab, 'form', 'This repeats what has failed');
  await audit(tab, 'job-retry');
  const retryUrl = tab.url();
  await click(tab, 'Retry', 'button');
  await shows(tab, '.workflow a', /report\s*succeeded/);
  assert.equal(await tab.getByRole('link', { name: 'Retry…' }).count(), 0);
  const repetition = await tab.request.post(retryUrl, { form: { preview: false } });
  assert.match(await repetition.text(), /Retry: refused.*Nothing in run/);
  await open(tab, master, '/ui/jobs/extract');
  await tab.getByRole('link', { name: 'Run now…' }).click();
  await tab.getByRole('button', { name: 'Run now' }).click();
  await until('the job has two runs', async () => await tab.getByRole('link', { name: /^\d{14}/ }).count() === 2);
});
