// A page of another origin, served by this test on loopback, cannot make the browser change the cluster.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const http = require('node:http');

module.exports = (test, cluster, { store }) => test('writes from another site are refused, the older forms included', async (tab) => {
  const [master] = await cluster.followers();
  const site = http.createServer((_, response) => {
    response.setHeader('Content-Type', 'text/html');
    response.end(`<form method="post"><input name="frameworkId" value="${store.id}"></form>`);
  });
  await once(site.listen(0, '127.0.0.1'), 'listening');
  const paths = [
    `${store.page}/teardown`, `${store.pageOf('shop-3')}/kill`, '/teardown', '/master/teardown', '/reserve', '/unreserve', '/create-volumes',
    '/destroy-volumes', '/quota', '/maintenance/schedule', '/machine/down', '/api/v1', '/api/v1/scheduler', '/regency/members/transfer-leader',
  ];
  try {
    // By address the browser sends Sec-Fetch-Site; by name, without TLS, only Origin.
    for (const [from, to] of [['127.0.0.1', '127.0.0.1'], ['other.test', 'master.test']]) {
      const target = `http://${master.http.replace('127.0.0.1', to)}`;
      const isRefused = async (path, send) => {
        const [response] = await Promise.all([tab.waitForResponse(target + path), tab.evaluate(send, target + path)]);
        assert.equal(response.status(), 403, `${path} from ${from}`);
      };
      await tab.goto(`http://${from}:${site.address().port}/`);
      for (const path of paths) {
        await isRefused(path, (action) => {
          const frame = document.body.appendChild(Object.assign(document.createElement('iframe'), { name: action }));
          Object.assign(document.forms[0], { action, target: frame.name }).submit();
        });
      }
    }
  } finally {
    site.close();
  }
  const { frameworks } = await (await cluster.get(await cluster.leader(), '/state')).json();
  assert.equal(frameworks.find(({ id }) => id === store.id).tasks.find(({ id }) => id === 'shop-3').state, 'TASK_RUNNING');
});
