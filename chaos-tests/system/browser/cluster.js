// A cluster of real processes, by `regency local --json`.
'use strict';

const assert = require('node:assert/strict');
const { execFile, spawn } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const readline = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { promisify } = require('node:util');

const PATIENCE_MS = 60000;

// The first true result of `condition`. An error counts as not yet, and is the cause if there never is one.
async function until(what, condition) {
  let cause;
  for (const end = Date.now() + PATIENCE_MS; Date.now() < end; await sleep(50)) {
    try {
      const result = await condition();
      if (result) return result;
    } catch (error) { cause = error; }
  }
  throw new Error(`timed out waiting until ${what}`, { cause });
}

class Cluster {
  restarted = [];

  // Runs `test` with a cluster, which is stopped whatever happens.
  static async with(flags, test) {
    const local = spawn(process.env.REGENCY, ['local', '--json', '--no-demo', '--no-restart', '--port-base=0', ...flags], { stdio: ['ignore', 'pipe', 'inherit'] });
    const ended = once(local, 'exit');
    const cluster = new Cluster();
    try {
      const [line] = await Promise.race([once(readline.createInterface(local.stdout), 'line'), ended]);
      assert.equal(typeof line, 'string', 'the cluster did not start');
      const { masters, agents, dir } = JSON.parse(line);
      const tls = flags.includes('--tls');
      for (const master of masters) master.origin = `${tls ? 'https' : 'http'}://${master.http}`;
      const headers = tls ? { Authorization: `Bearer ${fs.readFileSync(`${dir}/tls/admin.token`, 'utf8').trim()}` } : {};
      await test(Object.assign(cluster, { masters, agents, dir, headers }));
    } finally {
      for (const { child, exit } of cluster.restarted) { child.kill('SIGKILL'); await exit; }
      cluster.stopped = true;
      local.kill('SIGINT');
      await ended;
    }
  }

  get(master, path) {
    return fetch(master.origin + path, { headers: this.headers, signal: AbortSignal.timeout(5000) });
  }

  post(master, path, call, headers) {
    const all = { 'Content-Type': 'application/json', Accept: 'application/json', ...this.headers, ...headers };
    return fetch(master.origin + path, { method: 'POST', headers: all, body: JSON.stringify(call) });
  }

  leader() {
    return until('a master leads', () => Promise.any(this.masters.map(async (master) => {
      const status = await (await this.get(master, '/regency/status')).json();
      assert(status.role === 'leader' && status.serving);
      return master;
    })));
  }

  async followers() {
    const leader = await this.leader();
    return this.masters.filter((master) => master !== leader);
  }

  // An operator call that may be repeated.
  call(name, part) {
    return until(`${name} is done`, async () => {
      const answer = await this.post(await this.leader(), '/api/v1', { type: name.toUpperCase(), [name]: part });
      assert(answer.ok, await answer.text());
      return true;
    });
  }

  // Runs `regency` against this cluster; a failure rejects.
  command(...args) {
    const masters = this.masters.map((master) => master.http).join(',');
    return promisify(execFile)(process.env.REGENCY, [...args, `--masters=${masters}`]);
  }

  async metric(master, name) {
    const lines = (await (await this.get(master, '/metrics')).text()).split('\n');
    return Number(lines.find((line) => line.startsWith(`${name} `))?.split(' ')[1]);
  }

  async kill(master) {
    process.kill(master.pid, 'SIGKILL');
    // Until its last thread is gone it may hold ports and files.
    const threads = `/proc/${master.pid}/task`;
    await until('the master has ended', () => !fs.existsSync(threads) || fs.readdirSync(threads).length <= 1);
  }

  // Starts a killed master again, with other flags of the pages if any are given.
  async restart(master, ...ui) {
    const [program, ...args] = master.argv.filter((arg) => !ui.length || !arg.startsWith('--ui'));
    const child = spawn(program, [...args, ...ui], { stdio: 'ignore' });
    this.restarted.push({ child, exit: once(child, 'exit') });
    master.pid = child.pid;
    await until('the master is back', async () => (await this.get(master, '/readyz')).ok);
  }
}

module.exports = { Cluster, PATIENCE_MS, sleep, until };
