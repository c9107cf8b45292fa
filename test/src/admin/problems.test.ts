// The problem list, `polylog status` and the lag of groups with missing commits, on a secured hub.
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { HttpCounters } from '../../../src/admin/http/counters.ts';
import { IDLE_GROUP_MS } from '../../../src/admin/monitoring/checks/consumers.ts';
import { History, SAMPLE_INTERVAL_MS } from '../../../src/admin/monitoring/history.ts';
import { nodeProblems } from '../../../src/admin/monitoring/problems.ts';
import { runCommandLine } from '../../../src/cli/program.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { closedAddress } from '../../helpers/ports.ts';
import { type AdminFixture, openAdmin } from './admin-fixture.ts';
import { basic, PASSWORD } from './secured-fixture.ts';

const ODD_GROUP = 'a&b #\u001b[2J';

let admin: AdminFixture;

const get = async (path: string, user = 'admin') =>
  (await admin.call({ path: `/api/v1/${path}`, headers: basic(user) })).body;

async function run(...argv: string[]) {
  let out = '';
  const print = (text: string) => {
    out += text;
  };
  const exitCode = await runCommandLine([...argv, '--admin', admin.url], {
    out: print,
    err: print,
    write: async (text) => print(text) ?? true,
    environment: { POLYLOG_USER: 'admin', POLYLOG_PASSWORD: PASSWORD },
    workingDirectory: '/',
  });
  return { exitCode, out };
}

beforeAll(async () => {
  const users = ['admin', 'viewer'].map(
    (name) => `[[user]]\nname = "${name}"\npassword = "${PASSWORD}"\nrole = "${name}"\n`,
  );
  admin = await openAdmin({
    listenerToml: 'auth = ["plain"]\n',
    toml: `${users.join('')}
[[access]]
user = "viewer"
deny = ["all"]
group = "covert"
[[access]]
user = "viewer"
deny = ["all"]
topic = "vault"
[[topic]]
name = "orders"
partitions = 3
[[topic]]
name = "vault"
[[bridge]]
name = "cloud"
url = "mqtt://${await closedAddress()}"
out = ["plant/#"]
`,
    // Ages every commit, except that the group `active` has always just committed.
    wrap: (target) => {
      const { groups } = target;
      const offsets = (id: string) =>
        groups.offsets(id)?.map((offset) => ({
          ...offset,
          committedAtMs: Date.now() + (id === 'active' ? 0 : -2 * IDLE_GROUP_MS),
        }));
      return new Proxy(target, {
        get: (_, name) => (name === 'groups' ? { ...groups, offsets } : target[name]),
      });
    },
  });
  await admin.append('orders', 0, Array(5).fill({ value: 'x' }));
  await admin.append('orders', 1, Array(7).fill({ value: 'x' }));
  await admin.append('vault', 0, [{ value: 'x' }]);
  await admin.commit(ODD_GROUP, 'orders', 0, 2);
  for (const group of ['active', 'audit', 'covert']) await admin.commit(group, 'vault', 0, 0);
  await admin.commit('covert', 'orders', 1, 0);
  await admin.commit('done', 'vault', 0, 1);
  await vi.waitFor(async () => expect((await get('problems')).items[0].kind).toBe('bridge-down'), 10_000);
});

afterAll(() => admin.close());

const groupsWithProblems = async (user: string) =>
  (await get('problems', user)).items
    .filter(({ kind }) => kind === 'group-idle')
    .map(({ link }) => new URLSearchParams(link.split('?')[1]).get('id'));

it('lists idle groups by lag, without the groups and topics that the user may not describe', async () => {
  expect(await groupsWithProblems('admin')).toEqual(['covert', ODD_GROUP, 'audit']);
  expect(await groupsWithProblems('viewer')).toEqual([ODD_GROUP]);
  expect(JSON.stringify(await get('overview', 'viewer'))).not.toMatch(/covert|audit/);
});

it('prints the problems with links and fails on an error', async () => {
  const { exitCode, out } = await run('status');
  expect(out).toMatch(/\nerror: bridge "cloud" is down: .*\n {2}http.*\/#\/mqtt\?tab=bridges\n/);
  expect(out).toContain('has no members and a lag of 3, plus up to 7 records in partitions without a commit');
  expect(out).not.toContain('\u001b');
  expect(exitCode).toBe(1);
});

it('shows partitions without a commit and marks the total as a lower bound', async () => {
  const uncommittedPartitions = [{ topic: 'orders', partition: 1, records: 7 }];
  expect(await get(`consumers/kafka/${encodeURIComponent(ODD_GROUP)}`)).toMatchObject({
    lag: 3,
    uncommittedRecords: 7,
    partitions: [{ partition: 0, lag: 3 }],
    uncommittedPartitions,
  });
  expect(await get(`groups/${encodeURIComponent(ODD_GROUP)}/offsets`)).toMatchObject({
    partitions: [{ partition: 0, lag: 3 }],
    uncommittedPartitions,
  });
  expect((await run('groups', 'list')).out).toMatch(/ LAG\n.* >=3\nactive .* 1\n/);
  expect((await run('groups', 'describe', ODD_GROUP)).out).toMatch(
    /is at least 3\..*\n.*\norders +1 +<=7\n$/,
  );
});

it.each(['groups', 'groups/covert/offsets', 'consumers', 'consumers/kafka/covert', 'overview'])(
  'reports the uncommitted records in %s',
  async (path) => {
    expect(JSON.stringify(await get(path))).toContain('uncommitted');
  },
);

it('ranks consumers by lag', async () => {
  expect(await get('consumers?sort=lag&protocol=kafka&limit=2')).toMatchObject({
    items: [{ id: 'covert', lag: 8 }, { id: ODD_GROUP }],
    next: null,
  });
});

it('shows the writes per day in the status and the metrics only once there is an estimate', async () => {
  const shown = async () =>
    (await run('status')).out + (await admin.call({ path: '/metrics', headers: basic('admin') })).text;
  const estimate = vi.spyOn(History.prototype, 'flushedBytesPerDay').mockReturnValue(null);
  onTestFinished(() => estimate.mockRestore());
  const early = await shown();
  expect(early).toMatch(/^Writes: {2}estimated 10 minutes after a start$/m);
  expect(early).not.toMatch(/^polylog_log_flushed_bytes_per_day /m);
  estimate.mockReturnValue(3 * 2 ** 30);
  expect(await shown()).toMatch(
    /^Writes: {2}about 3(\.0)? GiB per day$.*^polylog_log_flushed_bytes_per_day 3221225472$/ms,
  );
});

it('reports repeated failed logins for a minute', async () => {
  const { broker, hub, groups } = admin;
  const clock = new TestClock();
  const sampled = {
    hub: { clock, topics: hub.topics },
    groups,
    storeCounters: broker.storeCounters,
    listeners: () => [],
    collect: (sink) => broker.collect(sink),
  };
  const history = new History(sampled, new HttpCounters(hub));
  const principal = { name: 'admin', listener: 'admin', remoteAddress: '127.0.0.1' };
  const problemsAfterSample = async () => {
    await clock.jump(SAMPLE_INTERVAL_MS);
    return (await nodeProblems({ target: broker, principal, lastMinute: history.last(1) }))
      .map(({ message }) => message)
      .join();
  };
  history.start();
  expect(await problemsAfterSample()).not.toMatch(/failed logins/);
  for (const token of 'abc')
    await admin.call({ path: '/api/v1/info', headers: { authorization: `Bearer ${token}` } });
  expect(await problemsAfterSample()).toContain('minute: 3, the last from 127.0.0.1 on listener "admin"');
  for (let sample = 0; sample < 11; sample++) await clock.jump(SAMPLE_INTERVAL_MS);
  expect(await problemsAfterSample()).not.toMatch(/failed logins/);
});

it.each([
  ['dropped_total', { reason: 'cancelled' }, []],
  ['dropped_total', { reason: 'retention' }, ['messages-dropped']],
  ['mqtt_unknown_losses_total', {}, ['sessions-overtaken']],
])('reports a rise of %s %j as %j', async (metric, labels, expected) => {
  const { broker, hub, groups } = admin;
  const clock = new TestClock();
  let total = 0;
  const sampled = {
    hub: { clock, topics: hub.topics },
    groups,
    storeCounters: broker.storeCounters,
    listeners: () => [],
    collect: (sink) => sink.add(metric, total++, labels),
  };
  const history = new History(sampled, new HttpCounters(hub));
  history.start();
  for (let sample = 0; sample < 2; sample++) await clock.jump(SAMPLE_INTERVAL_MS);
  const problems = await nodeProblems({
    target: broker,
    principal: { name: 'admin' },
    lastMinute: history.last(1),
  });
  expect(problems.map(({ kind }) => kind).filter((kind) => /dropped|overtaken/.test(kind))).toEqual(expected);
});

it('reports an expired certificate and an expired revocation list', async () => {
  const expired = { name: 'mqtt', certificateExpiresAtMs: 1, crlExpiresAtMs: 1 };
  const spy = vi.spyOn(admin.broker, 'listeners').mockReturnValue([expired]);
  onTestFinished(() => spy.mockRestore());
  const problems = await nodeProblems({ target: admin.broker, principal: { name: 'admin' }, lastMinute: [] });
  expect(problems.map(({ kind }) => kind)).toEqual(
    expect.arrayContaining(['certificate-expired', 'crl-expired']),
  );
});
