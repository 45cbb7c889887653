// Pages over HTTPS, with passwords and ACLs, in a cluster of `regency local --tls`.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const fs = require('node:fs');
const { click, isLive, letLeave, open, shows } = require('../browser');
const { until } = require('../cluster');
const { Framework } = require('../framework');

module.exports = async (test, cluster) => {
  const edit = (name, change) => {
    const file = `${cluster.dir}/tls/${name}.json`;
    const content = JSON.parse(fs.readFileSync(file));
    change(content);
    fs.writeFileSync(file, JSON.stringify(content));
  };
  const password = randomUUID();
  const guestSees = (...lists) => edit('acls', (acls) => {
    for (const list of ['view_frameworks', 'view_tasks']) {
      acls[list][0].principals.values = lists.includes(list) ? ['admin', 'guest'] : ['admin'];
    }
  });
  edit('credentials', ({ credentials }) => credentials.push({ principal: 'guest', secret: password }));
  const { secret } = JSON.parse(fs.readFileSync(`${cluster.dir}/tls/admin.credential`));
  const payroll = await Framework.start(cluster, 'payroll', 'payroll', { principal: 'admin' });
  await payroll.launch('payroll-1', 'while echo salaries; do sleep 0.5; done');
  const agent = `/ui/agents/${(await payroll.reaches('payroll-1', 'TASK_RUNNING')).agent_id.value}`;
  const task = payroll.pageOf('payroll-1');
  await payroll.want(true);
  await cluster.call('update_maintenance_schedule', { schedule: { windows: [{ machine_ids: [{ hostname: 'payroll.test' }], unavailability: { start: { nanoseconds: 1 } } }] } });
  assert((await cluster.post(await cluster.leader(), '/v2/apps', { id: '/payroll', cmd: 'echo salaries', instances: 0 })).ok);
  const volumes = [{ containerPath: 'data', mode: 'RW', persistent: { size: 1 } }];
  const database = { id: '/office/payroll', role: 'office', cmd: 'echo salaries; exec sleep 900', container: { type: 'MESOS', volumes } };
  const [master] = await cluster.followers();

  await test('over HTTPS with a password: output, actions and the move to another master', async (admin) => {
    for (const path of ['/ui', '/ui/live?page=/ui', task]) assert.equal((await fetch(master.origin + path)).status, 401);
    await open(admin, master, '/ui/tasks');
    await isLive(admin);

    await test('pages show nobody more than the ACLs allow, also when these change', async (guest) => {
      await open(guest, master, '/ui/tasks');
      // The same page is being rendered for somebody who sees everything.
      await isLive(guest);
      await shows(guest, 'main', 'No tasks');
      const source = async (tab, path) => (await tab.request.get(master.origin + path, { headers: { Accept: 'text/html' } })).text();
      const assertHidden = async (path) => {
        await until(`${path} shows it to the admin`, async () => (await source(admin, path)).includes('payroll'));
        assert.doesNotMatch(await source(guest, path), /payroll|salaries/, path);
      };
      for (const path of ['/', '/ui/tasks', '/ui/frameworks', '/ui/roles', '/ui/offers', '/ui/maintenance', '/ui/services', '/ui/services/payroll', agent, `${agent}/drain`, payroll.page, task, `${task}/kill`]) {
        await assertHidden(path);
      }
      await payroll.want(false);
      assert((await cluster.post(master, '/v2/apps', database)).ok);
      for (const path of ['/ui/volumes', '/ui/pools/office', '/ui/services/office', '/ui/actions/edit/office/payroll']) await assertHidden(path);
      guestSees('view_frameworks', 'view_tasks');
      await click(guest, 'payroll-1');
      await shows(guest, '.file .note', 'access_sandboxes');
      assert.deepEqual(await guest.locator('pre').allTextContents(), ['', '']);
      await click(guest, 'Kill task…');
      await click(guest, 'Kill task', 'button');
      await shows(guest, 'h1', 'refused');
      await click(guest, 'Back');
      await shows(guest, '.heading', 'RUNNING');
      guestSees();
      await shows(guest, 'main', 'you are not allowed to see it');
    }, { ignoreHTTPSErrors: true, httpCredentials: { username: 'guest', password } });

    await click(admin, 'payroll-1');
    await until('output is followed', () => admin.locator('pre').last().evaluate((pre) => pre.childNodes[1]?.data.includes('salaries')));
    await click(admin, 'Kill task…');
    await click(admin, 'Kill task', 'button');
    await shows(admin, '.heading', 'KILLED');
    const { records } = await (await cluster.get(master, '/regency/audit')).json();
    assert.deepEqual(records.filter(({ object }) => object.includes('payroll-1')).map(({ principal }) => principal), ['admin']);
    await letLeave(admin);
    await cluster.kill(master);
    await admin.waitForURL((url) => url.protocol === 'https:' && url.origin !== master.origin);
    await isLive(admin);
  }, { ignoreHTTPSErrors: true, httpCredentials: { username: 'admin', password: secret } });
};
