// The admin API and the CLI answer for a whole secured cluster from any node.
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { runCommandLine } from '../../../../src/cli/program.ts';
import { startCluster } from '../../../helpers/cluster.ts';
import { kafkajsOn } from '../../../helpers/kafka-clients.ts';
import { subscribe } from '../../../helpers/mqtt-operations.ts';
import { LOST, RoamingCluster } from '../../../protocols/mqtt/roaming/roaming-fixture.ts';
import {
  leave,
  message,
  PERSISTENT,
  ping,
} from '../../../protocols/mqtt/sessions/persistence/sessions-fixture.ts';

const PASSWORD = 'correct horse battery';
const TOML = `
[[user]]
name = "root"
password = "${PASSWORD}"
role = "admin"

[[user]]
name = "guest"
password = "${PASSWORD}"

[[access]]
user = "*"
allow = ["read", "write"]
mqtt = "t/#"

[[access]]
user = "guest"
deny = ["read"]
mqtt = "t/secret"

[[access]]
user = "ANONYMOUS"
allow = ["write"]
topic = "t"

[[access]]
user = "ANONYMOUS"
allow = ["write"]
transactional_id = "transfer"
`;
const NODES = [1, 2, 3];
const GROUPS = [...'abcdefg'];

let site: RoamingCluster;
beforeAll(async () => {
  const settings = ['http', 'mqtt', 'kafka'].flatMap((name) => [
    `listener.${name}.auth=plain`,
    `listener.${name}.anonymous=true`,
  ]);
  site = await RoamingCluster.start({ toml: TOML, settings });
  await call(1, 'POST', 'topics/t/records', { value: 'x' });
  for (const group of GROUPS)
    await call(1, 'POST', `groups/${group}/offsets:reset`, { to: 'earliest', topics: ['t'] });
});
afterAll(() => site.cluster.stop());

async function call(nodeId: number, method: string, path: string, body?: object, user = 'root') {
  const response = await fetch(`${site.cluster.node(nodeId).adminUrl}/api/v1/${path}`, {
    method,
    headers: {
      authorization: `Basic ${btoa(`${user}:${PASSWORD}`)}`,
      ...(body && { 'content-type': 'application/json' }),
    },
    body: body && JSON.stringify(body),
  });
  return { status: response.status, ...JSON.parse((await response.text()) || '{}') };
}

const get = (nodeId: number, path: string) => call(nodeId, 'GET', path);
const otherThan = (nodeId: number) => (nodeId % 3) + 1;
const coordinatorOf = (group: string) => site.hub(1).cluster.coordinatorOf('group', group);

/** Fetches each page from a different node. */
async function list(path: string): Promise<object[]> {
  const items: object[] = [];
  for (let nodeId = 1, cursor = ''; cursor !== null; nodeId = otherThan(nodeId)) {
    const page = await get(
      nodeId,
      `${path}${path.includes('?') ? '&' : '?'}limit=2${cursor && `&cursor=${cursor}`}`,
    );
    expect(Object.keys(page)).toEqual(['status', 'items', 'next']);
    items.push(...page.items);
    cursor = page.next;
  }
  return items;
}

async function expectEverywhere(path: string, expected: object): Promise<void> {
  for (const nodeId of NODES) expect(await get(nodeId, path), `node ${nodeId}`).toMatchObject(expected);
}

it('lists groups and their lag', async () => {
  expect(await list('groups')).toMatchObject(GROUPS.map((groupId) => ({ groupId, lag: 1 })));
  expect(await list('consumers')).toMatchObject(GROUPS.map((id) => ({ id, lag: 1 })));
  await expectEverywhere('groups/a', { coordinator: coordinatorOf('a') });
  await expectEverywhere('groups/a/offsets', { partitions: [{ committed: 0, lag: 1 }] });
  await expectEverywhere('consumers/kafka/a', { lag: 1 });
  await expectEverywhere('groups/missing', { status: 404, error: { field: 'group' } });
  await expectEverywhere('overview', { records: 1, laggingConsumers: Array(5).fill({ lag: 1 }) });
  await expectEverywhere('consumers?sort=lag&limit=2', { items: [{ lag: 1 }, { lag: 1 }], next: null });
  await expectEverywhere('problems', { status: 200 });
  await expectEverywhere('history', { status: 200 });
});

it("changes a group on its coordinator, with the caller's rights", async () => {
  const entry = otherThan(coordinatorOf('g'));
  expect(await call(entry, 'POST', 'groups/g/offsets:reset', { to: 'latest' }, 'guest')).toMatchObject({
    status: 403,
    error: { message: 'guest is not authorized to read group g' },
  });
  expect(await call(entry, 'DELETE', 'groups/g')).toEqual({ status: 204 });
  await expectEverywhere('groups/g', { status: 404 });
});

it('lists, describes and disconnects MQTT clients', async () => {
  const { id, first, second } = site.newClient();
  const client = await site.connect(first, id);
  const filters = ['$share/g/t/1', 't/1', 't/2'];
  for (const filter of filters) await subscribe(client, filter);
  expect(await list('mqtt/clients?search=client-')).toMatchObject([{ clientId: id, nodeId: first }]);
  expect(await list('mqtt/sessions')).toMatchObject([{ clientId: id, connected: true }]);
  expect(await list('mqtt/subscriptions')).toMatchObject(
    filters.map((filter) => ({ filter, connected: true })),
  );
  expect(await list('mqtt/subscriptions?matches=t/1')).toMatchObject(Array(2).fill({ connected: true }));
  expect(await list('consumers?protocol=mqtt')).toMatchObject([{ id, state: 'connected' }]);
  await expectEverywhere('mqtt/clients?sort=backlog&search=client-', { items: [{ clientId: id }] });
  await expectEverywhere(`mqtt/clients/${id}`, { subscriptions: 3 });
  await expectEverywhere(`mqtt/sessions/${id}`, { connected: true });
  expect(await call(second, 'DELETE', `mqtt/clients/${id}`)).toEqual({ status: 204 });
  expect(await client.expect('disconnect')).toMatchObject({ reasonCode: 0x98 });
  await expectEverywhere(`mqtt/sessions/${id}`, { connected: false, subscriptions: 3 });
  expect(await call(second, 'DELETE', `mqtt/sessions/${id}`)).toEqual({ status: 204 });
  await expectEverywhere(`mqtt/clients/${id}`, { status: 404 });
});

it('keeps a shared message for the offline member that may read it', async () => {
  const reader = await site.connect(1, 'reader', PERSISTENT);
  const guest = await site.connect(2, 'guest', { username: 'guest', password: Buffer.from(PASSWORD) });
  for (const client of [reader, guest]) await subscribe(client, '$share/mixed/t/#');
  await leave(reader);
  for (const topic of ['t/secret', 't/open']) await site.publish(3, topic, 'x');
  expect(await message(guest)).toMatchObject({ topic: 't/open' });
  expect(await message(await site.connect(3, 'reader'))).toMatchObject({ topic: 't/secret' });
  await ping(guest);
});

it('lists and aborts a transaction', async () => {
  const producer = kafkajsOn(site.cluster.node(1).kafkaPort).producer({
    transactionalId: 'transfer',
    idempotent: true,
  });
  await producer.connect();
  onTestFinished(() => producer.disconnect());
  await (await producer.transaction()).send({ topic: 't', messages: [{ value: 'x' }] });
  await expectEverywhere('transactions', { items: [{ state: 'ongoing' }] });
  const entry = otherThan(site.hub(1).cluster.coordinatorOf('transaction', 'transfer'));
  await call(entry, 'POST', 'transactions/transfer:abort');
  await expectEverywhere('transactions/transfer', { state: 'complete-abort' });
});

it('reports sizes and segments on nodes without a replica', async () => {
  await site
    .hub(1)
    .topics.create({ name: 'single', partitions: 1, replicationFactor: 1, config: {}, assignments: [[3]] });
  await call(1, 'POST', 'topics/single/records', { value: 'x'.repeat(5000) });
  const bytes = site.hub(3).topics.partition('single', 0)!.byteSize;
  await expectEverywhere('topics/single', { bytes, records: 1 });
  await expectEverywhere('topics?sort=bytes&internal=false&limit=1', { items: [{ topic: 'single', bytes }] });
  await expectEverywhere('topics/single/offsets', { partitions: [{ bytes }] });
  await expectEverywhere('topics/single/partitions/0/segments', { items: [{ endOffset: 1 }] });
  await expectEverywhere('topics/single/partitions/0/position?offset=0', { batch: { records: 1 } });
  await expectEverywhere('cluster/partitions?search=single', { items: [{ leader: 3, logEnd: 1 }] });
});

it('lists the problems of another node', async () => {
  const spy = vi.spyOn(site.hub(2), 'diskSpace').mockResolvedValue({ totalBytes: 1e12, usableBytes: 1e10 });
  onTestFinished(() => spy.mockRestore());
  for (const nodeId of NODES)
    expect((await get(nodeId, 'problems')).items).toContainEqual(
      expect.objectContaining({ kind: 'disk-low', nodeId: 2 }),
    );
});

it('names a node that does not respond', async () => {
  const owner = coordinatorOf('a');
  const entry = otherThan(owner);
  site.intercept(entry, /^admin/, () => LOST);
  expect(await get(entry, 'groups/a')).toMatchObject({
    status: 503,
    error: { message: `node ${owner} did not respond` },
  });
  expect((await get(entry, 'groups')).unavailableNodes).toEqual(NODES.filter((nodeId) => nodeId !== entry));
});

it('does not call a group missing while its coordinator loads', async () => {
  const owner = coordinatorOf('missing');
  const spy = vi.spyOn(site.hub(owner), 'isLoadingState').mockReturnValue(true);
  onTestFinished(() => spy.mockRestore());
  await expectEverywhere('groups/missing', { status: 503 });
  await expectEverywhere('groups', { unavailableNodes: [owner] });
});

it('warns of a node that is down, and shows its replica lag', async () => {
  site.cluster.kill(3);
  await site.cluster.settled();
  await site.publish(1, 't/late', 'x');
  const { items } = await get(1, 'cluster/partitions?unhealthy=true&internal=false');
  expect(items).toMatchObject([{ topic: 'single', leader: null }, { topic: 't' }]);
  expect(items[1].replicas.filter(({ lag }) => lag > 0)).toMatchObject([{ nodeId: 3, inSync: false }]);
  const problems = await get(1, 'problems');
  expect(problems.unavailableNodes).toContain(3);
  expect(problems.items.filter(({ nodeId }) => nodeId === undefined)).toMatchObject([
    { kind: 'node-down', message: 'node 3 is down' },
    { kind: 'partitions-offline' },
    { kind: 'partitions-under-replicated' },
  ]);
  const err = vi.fn();
  const io = {
    out() {},
    write: async () => true,
    err,
    environment: { POLYLOG_PASSWORD: PASSWORD },
    workingDirectory: '.',
  };
  const exitCode = await runCommandLine(
    ['topics', 'list', '--admin', site.cluster.node(1).adminUrl, '--user', 'root'],
    io,
  );
  expect(err.mock.calls).toEqual([['warning: node 3 did not respond, so the result may be incomplete.\n']]);
  expect(exitCode).toBe(0);
});

it('reaches a node without an admin listener', async () => {
  const config = site.cluster.configOf(3);
  await site.cluster.start(3, {
    ...config,
    listeners: config.listeners.filter(({ name }) => ['kafka', 'mqtt'].includes(name)),
  });
  await site.cluster.settled();
  expect(await get(1, 'topics/single/partitions/0/segments')).toMatchObject({ status: 200 });
  site.cluster.kill(3);
});

it('refuses to start a node that would run requests without security', async () => {
  const config = { ...site.cluster.configOf(3), listeners: [] };
  await expect(site.cluster.start(3, config)).rejects.toThrow('no listener of this node has "auth"');
});

it('refuses to run a request on a node without security', async () => {
  const cluster = await startCluster({ nodes: 1 });
  onTestFinished(() => cluster.stop());
  await cluster
    .node(1)
    .broker.hub.topics.create({ name: 'single', partitions: 1, replicationFactor: 1, config: {} });
  const secured = await cluster.start(
    2,
    cluster.configOf(2, { toml: TOML, settings: ['listener.http.auth=plain', 'listener.kafka.auth=plain'] }),
  );
  await cluster.settled();
  const response = await fetch(`${secured.adminUrl}/api/v1/topics/single/partitions/0/segments`, {
    headers: { authorization: `Basic ${btoa(`root:${PASSWORD}`)}` },
  });
  expect(response.status).toBe(503);
  expect(await response.json()).toMatchObject({ error: { message: 'node 1 has security off' } });
});
