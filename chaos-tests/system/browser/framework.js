// A scheduler that launches what the test says, and holds no offers in between.
'use strict';

const assert = require('node:assert/strict');
const os = require('node:os');
const { sleep, until } = require('./cluster');

const PATH = '/api/v1/scheduler';
const scalars = (amounts) => Object.entries(amounts).map(([name, value]) => ({ name, type: 'SCALAR', scalar: { value } }));

async function* records(body) {
  let buffer = Buffer.alloc(0);
  for await (const chunk of body) {
    buffer = Buffer.concat([buffer, chunk]);
    for (let begin; (begin = buffer.indexOf('\n') + 1);) {
      const end = begin + Number(buffer.subarray(0, begin));
      if (end > buffer.length) break;
      yield JSON.parse(buffer.subarray(begin, end));
      buffer = buffer.subarray(end);
    }
  }
}

class Framework {
  offers = [];
  statuses = new Map();

  static async start(cluster, name, role, more) {
    const info = { name, user: os.userInfo().username, roles: [role], capabilities: [{ type: 'MULTI_ROLE' }], failover_timeout: 3600, checkpoint: true, ...more };
    const framework = Object.assign(new Framework(), { cluster, info });
    framework.stay();
    await until(`${name} is subscribed`, () => info.id ?? Promise.reject(framework.error));
    return framework;
  }

  get id() { return this.info.id.value; }
  get page() { return `/ui/frameworks/${this.id}`; }
  pageOf(task) { return `/ui/tasks/${this.id}/${encodeURIComponent(task)}`; }

  // Leaders die in these tests.
  async stay() {
    while (!this.cluster.stopped && !this.removed) {
      await this.subscribe().catch((error) => { this.error = error; });
      await sleep(100);
    }
  }

  async subscribe() {
    this.master = await this.cluster.leader();
    const subscribe = { framework_info: this.info, suppressed_roles: this.wants ? [] : this.info.roles };
    const answer = await this.cluster.post(this.master, PATH, { type: 'SUBSCRIBE', framework_id: this.info.id, subscribe });
    if (!answer.ok) throw new Error(await answer.text());
    this.stream = answer.headers.get('Mesos-Stream-Id');
    this.offers = [];
    for await (const { subscribed, offers, rescind, update, error } of records(answer.body)) {
      if (subscribed) this.info.id = subscribed.framework_id;
      if (offers) this.offers.push(...offers.offers);
      if (rescind) this.offers = this.offers.filter(({ id }) => id.value !== rescind.offer_id.value);
      if (error) this.removed = this.error = error.message;
      if (!this.wants) await this.decline();
      if (!update) continue;
      const { task_id, agent_id, uuid } = update.status;
      this.statuses.set(task_id.value, update.status);
      if (uuid) await this.call('acknowledge', { task_id, agent_id, uuid });
    }
  }

  async call(name, part) {
    const call = { type: name.toUpperCase(), framework_id: this.info.id, [name]: part };
    const answer = await this.cluster.post(this.master, PATH, call, { 'Mesos-Stream-Id': this.stream });
    assert(answer.ok, await answer.text());
    return true;
  }

  async decline() {
    const ids = this.offers.splice(0).map(({ id }) => id);
    if (ids.length) await this.call('decline', { offer_ids: ids, filters: { refuse_seconds: 0 } });
  }

  // Whether it asks for offers, and holds them.
  async want(wants) {
    this.wants = wants;
    await until('the leader takes the call', () => this.call(wants ? 'revive' : 'suppress'));
    if (!wants) await this.decline();
  }

  // Launches a command, as a group of one if `inGroup`. Returns when the call was sent.
  async launch(id, command, { cpus = 0.1, mem = 32, inGroup, ...more } = {}) {
    await this.want(true);
    const room = ({ resources }, kind = 'cpus') => resources.find(({ name }) => name === kind)?.scalar.value ?? 0;
    const fits = (one) => room(one) >= cpus && room(one, 'mem') >= mem && room(one, 'disk') >= mem;
    const offer = await until(`there is an offer for ${id}`, () => {
      const best = this.offers.sort((a, b) => room(b) - room(a)).find(fits);
      // Small ones would use up the quota.
      return best ?? this.decline();
    });
    this.offers = this.offers.filter((one) => one !== offer);
    const task = { task_id: { value: id }, name: id, agent_id: offer.agent_id, command: { value: command }, resources: scalars({ cpus, mem, disk: mem }), ...more };
    const executor = { type: 'DEFAULT', executor_id: { value: 'group' }, framework_id: this.info.id, resources: scalars({ cpus: 0.1, mem: 32, disk: 32 }) };
    const operation = inGroup
      ? { type: 'LAUNCH_GROUP', launch_group: { executor, task_group: { tasks: [task] } } }
      : { type: 'LAUNCH', launch: { task_infos: [task] } };
    const sentAt = Date.now();
    await until('the launch is taken', () => this.call('accept', { offer_ids: [offer.id], operations: [operation], filters: { refuse_seconds: 0 } }));
    await this.want(false);
    return sentAt;
  }

  reaches(task, state) {
    return until(`${task} is ${state}`, () => {
      const status = this.statuses.get(task);
      assert.equal(status?.state, state, JSON.stringify(status));
      return status;
    });
  }
}

module.exports = { Framework };
