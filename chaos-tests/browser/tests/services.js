// The pages of services, on a follower.
'use strict';

const assert = require('node:assert/strict');
const { audit, click, open, shows } = require('../browser');
const { until } = require('../cluster');

module.exports = (test, cluster) => test('services appear, and say why they wait and why they fail', async (tab) => {
  const [master] = await cluster.followers();
  await open(tab, master, '/ui/services');
  await shows(tab, 'main', 'No services');
  const apps = [
    { id: '/site/web', cmd: 'exec sleep 900', instances: 2, labels: { note: '<script>alert(1)</script>' } },
    { id: '/site/search', cmd: 'exec sleep 900', cpus: 64 },
    { id: '/mailer', cmd: 'echo "no such $((6 * 7))" >&2; exit 1', backoffSeconds: 200 },
  ];
  for (const app of apps) {
    await until(`${app.id} is created`, async () => {
      const answer = await cluster.post(master, '/v2/apps', { cpus: 0.1, mem: 32, ...app });
      assert(answer.ok, await answer.text());
      return true;
    });
  }
  await shows(tab, 'tr', /site.web\s*running\s*2 of 2/);
  await shows(tab, '#deployments', 'Start /site/search');
  await audit(tab, 'services');
  await click(tab, '/site/web');
  await shows(tab, 'dd', apps[0].labels.note);
  await audit(tab, 'service');
  await open(tab, master, '/ui/services/site/search');
  await shows(tab, '#why', 'none has 64 cpus free');
  await audit(tab, 'service-waiting');
  await open(tab, master, '/ui/services/mailer');
  await tab.locator('#failure a').click();
  await shows(tab, 'pre', 'no such 42');
});
