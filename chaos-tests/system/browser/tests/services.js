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
  const confirm = async (label) => {
    await tab.getByRole('button', { name: label }).click();
    await shows(tab, 'dd', apps[0].labels.note);
  };
  const deployed = (instances) => until(`${instances} instances are deployed`, async () => {
    const { app } = await (await tab.request.get(new URL('/v2/apps/site/web', tab.url()).href)).json();
    return app.tasksRunning === instances && app.deployments.length === 0 && app;
  });
  await deployed(2);
  await click(tab, 'Scale…');
  await audit(tab, 'service-scale');
  await tab.getByLabel('Instances').fill('1');
  await confirm('Scale');
  const scaled = await deployed(1);
  await click(tab, 'Restart…');
  await confirm('Restart');
  const restarted = await deployed(1);
  assert.notEqual(restarted.tasks[0].id, scaled.tasks[0].id);
  await click(tab, 'Edit…');
  const definition = tab.getByLabel('Definition');
  await definition.fill((await definition.inputValue()).replace('cpus: 0.1', 'cpus: 64'));
  await tab.getByRole('button', { name: 'Preview' }).click();
  await shows(tab, '.note', 'It would wait');
  await audit(tab, 'service-edit');
  assert.equal((await deployed(1)).cpus, 0.1);
  const refused = await tab.request.post(tab.url(), { form: { definition: 'cpus: plenty' } });
  assert.match(await refused.text(), /expected a number.*cpus: plenty<\/textarea>/);
  for (const [form, message] of [
    [{ definition: 'cpus: 100m\ncount: 3' }, /Line 2: unknown field .*did you mean instances/],
    [{ definition: 'id: other' }, /this page edits \/site\/web/],
    [{ definition: 'cmd: stale', version: scaled.version }, /while you edited it/],
  ]) {
    assert.match(await (await tab.request.post(tab.url(), { form })).text(), message);
  }
  await confirm('Deploy');
  await shows(tab, '#versions', 'cpus: 0.1 → 64.0');
  await audit(tab, 'service-versions');
  await tab.getByText('Return to it…').last().click();
  await shows(tab, 'form', 'instances: 1 → 2');
  await click(tab, 'Cancel');
  await click(tab, 'Roll back…');
  await shows(tab, 'code', 'cpus: 64.0 → 0.1');
  await confirm('Roll back');
  assert.equal((await deployed(1)).cpus, 0.1);
  const shortId = restarted.tasks[0].id.replace(/instance-(.{8}).*/, '$1');
  await open(tab, master, `/ui/tasks?search=${shortId}`);
  await click(tab, shortId);
  await click(tab, 'Terminal…');
  await tab.getByRole('button', { name: 'Start a shell' }).click();
  await shows(tab, '#screen', /[#$]/);
  await tab.keyboard.type('(echo "<b>ü$MARATHON_APP_ID"; exec sleep 900)\n');
  await shows(tab, '#screen', '<b>ü/site/web');
  await tab.keyboard.press('Control+c');
  await shows(tab, '#screen', /\^C[^]*[#$]/);
  await audit(tab, 'task-terminal');
  const others = [];
  for (const [selector, text] of [['#screen', /[#$]/], ['#screen', /[#$]/], ['#outcome', 'has 3 shells']]) {
    const other = await tab.context().newPage();
    others.push(other);
    await other.goto(tab.url());
    await other.getByRole('button', { name: 'Start a shell' }).click();
    await shows(other, selector, text);
  }
  await others[0].keyboard.type('seq 200000; echo end$?\n');
  await shows(others[0], '#screen', /200000\s+end0/);
  await Promise.all(others.map((it) => it.close()));
  await tab.locator('#screen').focus();
  await tab.keyboard.type('exit\n');
  await shows(tab, '#outcome', 'Exit status 130');
  await open(tab, master, `/ui/agents/${restarted.tasks[0].slaveId}`);
  await shows(tab, '#usage', 'Memory in use');
  await audit(tab, 'agent-usage');
  await click(tab, 'HTTP API');
  await tab.getByText('Create an app', { exact: false }).click();
  await shows(tab, 'details[open]', 'AppInput');
  await open(tab, master, '/ui/services/site/web');
  await shows(tab, 'table', /Memory in use[^]*\d \/ [\d.]+[^]*B \/ \d+ MB/);
  await shows(tab, '#timeline', 'creation');
  await audit(tab, 'service-usage');
  await open(tab, master, '/ui');
  await tab.locator('a[href="/ui/runbooks/service-down"]').first().dispatchEvent('click');
  await shows(tab, 'article', 'First look');
  await audit(tab, 'runbook');
  await open(tab, master, '/ui/services/site/search');
  await shows(tab, '#why', 'none has 64 cpus free');
  await audit(tab, 'service-waiting');
  await open(tab, master, '/ui/services/mailer');
  await shows(tab, '#logs pre', 'no such 42');
  await shows(tab, '#timeline', /instance\s*failed/);
  await audit(tab, 'service-failing');
  await tab.locator('#failure a').click();
  await shows(tab, 'h1', 'Task');
  await shows(tab, 'pre', 'no such 42');
  await open(tab, master, '/ui/services');
  await click(tab, 'Create…');
  const files = JSON.stringify([{ path: 'large.conf', text: 'key = "a value"\n'.repeat(8000) }]);
  await tab.getByLabel('One app').fill(`id: pasted\ncmd: sleep 900\ninstances: 0\nfiles: ${files}`);
  await tab.getByRole('button', { name: 'Create' }).click();
  await click(tab, '/pasted');
  await click(tab, 'Remove…');
  await tab.getByRole('button', { name: 'Remove' }).click();
  await shows(tab, 'h1', 'Services');
  assert.equal((await tab.request.get(new URL('/v2/apps/pasted', tab.url()).href)).status(), 404);
});
