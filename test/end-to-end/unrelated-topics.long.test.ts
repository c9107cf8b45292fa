// A pump subscribes only to its own commands. Nothing else in the hub may cost it work, or show in its counts.
import { mkdirSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { inProcessPrincipal } from '../../protocols/access/principals.ts';
import { RedirectWriter } from '../../protocols/mapping/redirect-writer.ts';
import { Scopes } from '../../protocols/mapping/scopes.ts';
import { RetainedTailer } from '../../protocols/mqtt/delivery/retained/tailer.ts';
import { Producer, parseRecords } from '../../src/embedded/producer.ts';
import { openMetaStore } from '../../storage/index.ts';
import { copyCrashImage } from '../helpers/crash-image.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { type Connected, connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { type SecureHub, startSecureHub } from '../helpers/secure-hub.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { unmount } from '../helpers/volume-pool.ts';
import { listeners, produceTo, rule } from '../protocols/mapping/hub-fixture.ts';
import { mappingRule } from '../protocols/mapping/rule-fixture.ts';
import { leave, message, PERSISTENT } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { acknowledge, commandSite, PATIENT } from './commands-fixture.ts';

vi.setConfig({ testTimeout: 120_000 });

const PASSWORD = 'correct horse battery';
const allow = (user: string, operation: string, resource: string) =>
  `[[access]]\nuser = "${user}"\nallow = ["${operation}"]\n${resource}\n`;
const SETTINGS = withShippedSettings(`
[mqtt]
last_values = true
[topics]
state_partitions = 1
[[volume]]
name = "cold"
path = "cold"
[[topic]]
name = "commands"
partitions = 2
`);
const OPEN = `${SETTINGS}\n${listeners('kafka', 'http', 'mqtt')}`;
const SECURED = `${OPEN.replaceAll('anonymous = true', 'anonymous = true\nauth = ["plain"]')}
[[user]]
name = "operator"
password = "${PASSWORD}"
role = "admin"
[[user]]
name = "pump"
password = "${PASSWORD}"
${allow('ANONYMOUS', 'all', 'topic = "*"')}${allow('pump', 'read', 'mqtt = "commands/{client_id}/#"')}`;

let directory: ReturnType<typeof temporaryDirectory>;
let node: SecureHub;
let isSecured: boolean;

beforeEach(() => {
  directory = temporaryDirectory();
  mkdirSync(join(directory.path, 'cold'));
});

afterEach(async () => {
  vi.restoreAllMocks();
  await node.stop();
  directory.remove();
});

async function start(toml = OPEN): Promise<void> {
  isSecured = toml.includes('[[user]]');
  node = await startSecureHub(toml, { directory: directory.path });
  const config = { 'polylog.volumes': 'cold' };
  await node.hub.topics.create({ name: 'orders', partitions: 1, replicationFactor: 1, config });
}

async function restart(toml = OPEN, whileStopped = () => {}): Promise<void> {
  await node.stop();
  whileStopped();
  node = await startSecureHub(toml, { directory: directory.path });
}

const site = () =>
  commandSite(
    {
      kafkaPort: node.port('kafka'),
      mqttPort: node.port('mqtt'),
      adminUrl: `http://127.0.0.1:${node.port('http')}`,
    },
    isSecured ? PASSWORD : undefined,
  );
const pump = () =>
  site().device('pump', {
    ...PERSISTENT,
    ...(isSecured && { username: 'pump', password: Buffer.from(PASSWORD) }),
  });
const session = () => site().api('mqtt/sessions/pump');
const problems = async () => JSON.stringify(await site().api('problems'));
const logOf = (topic: string) => node.hub.topics.partition(topic, 0)!;
const overtakings = () => node.logged.filter((line) => line.includes('-overtaken'));
const removeIndex = () =>
  rmSync(join(directory.path, 'data', 'topic-index'), { recursive: true, force: true });
const skippedOf = async (client: Connected) =>
  (await message(client)).properties?.userProperties?.['polylog.skipped'];
const others = (count: number) => Array.from({ length: count }, (_, id) => `commands/d${id}/set`);

async function sleep(...filters: string[]): Promise<void> {
  const client = await pump();
  await subscribe(client, ...filters);
  await leave(client);
}

/** Appends one batch, as a Kafka producer does. */
async function append(topic: string, keys: string[], payload = 'x'): Promise<void> {
  const value = Buffer.from(payload);
  await logOf(topic).append({ acks: 'flushed' }, (writer) => {
    for (const key of keys) {
      writer.startRecord(Date.now(), Buffer.from(key), 0, key.length, 0);
      writer.endRecord(value, 0, value.length, null);
    }
  }).acknowledged;
}

function indexMetric(wanted: string): number {
  const add = vi.fn();
  node.hub.topicIndex.collectMetrics({ add } as never);
  return add.mock.calls.find(([name]) => name === wanted)![1];
}

const indexed = () => expect.poll(() => indexMetric('topic_index_lag_records'), PATIENT).toBe(0);

async function expire(topic: string): Promise<void> {
  await indexed();
  await logOf(topic).deleteRecords(logOf(topic).highWatermark);
}

it('does not count the deleted records of another topic', async () => {
  await start();
  await sleep('commands/pump/#');
  await append('orders', others(100));
  await expire('orders');
  await append('commands', ['commands/pump/set']);
  await restart(OPEN, removeIndex);
  expect(await session()).toMatchObject({ lostToRetention: 0, hasUnknownLoss: false });
  expect(await problems()).not.toContain('sessions-overtaken');
  expect(await skippedOf(await pump())).toBeUndefined();
  expect(overtakings()).toEqual([]);
});

it("counts its own deleted commands among the fleet's, across a restart", async () => {
  await start();
  await sleep('commands/pump/#');
  await append('commands', [...others(100), 'commands/pump/set']);
  await expire('commands');
  await append('commands', ['commands/pump/set']);
  await restart();
  expect(await session()).toMatchObject({ lostToRetention: 1, hasUnknownLoss: false });
  await expect.poll(problems, PATIENT).toMatch(/sessions-overtaken.*retention: 1, such as .*pump/);
  expect(await skippedOf(await pump())).toBe('1');
  expect(await problems()).not.toContain('sessions-overtaken');
});

it('says "unknown", warns and remembers it if nothing describes the deleted commands', async () => {
  await start();
  await sleep('commands/pump/#');
  await append('commands', others(100));
  await expire('commands');
  await append('commands', ['commands/pump/set']);
  await restart(OPEN, removeIndex);
  expect(await session()).toMatchObject({ lostToRetention: 0, hasUnknownLoss: true });
  await expect.poll(problems, PATIENT).toContain('sessions-overtaken');
  const client = await pump();
  expect(await skippedOf(client)).toBe('unknown');
  expect(overtakings()).toEqual([expect.stringMatching(/commands.*unknown/)]);
  const metrics = await (await fetch(`http://127.0.0.1:${node.port('http')}/metrics`)).text();
  expect(metrics).toMatch(/mqtt_unknown_losses_total 1$/m);
  expect(metrics).toMatch(/dropped_total\{.*reason="retention".*\} 0$/m);
  await leave(client);
  expect((await site().run('sessions show pump')).out).toContain('unknown');
});

it('finds the first redirected record of a topic, and none from before its subscription', async () => {
  await start();
  const redirect = (topic: string, payload: string) =>
    produceTo(node.port('kafka'), { topic, headers: { 'mqtt.topic': 'commands/pump/set' } }, payload);
  await produceTo(node.port('kafka'), { topic: 'plans', key: 'pump' }, 'too early');
  await sleep('commands/pump/#');
  await redirect('orders', 'redirected');
  await redirect('created', 'new topic');
  await restart(OPEN + rule('commands/{id}/plan', { topic: 'plans', key: '{id}' }));
  await produceTo(node.port('kafka'), { topic: 'plans', key: 'pump' }, 'new rule');
  const client = await pump();
  for (const payload of ['redirected', 'new topic', 'new rule'])
    expect(await acknowledge(client)).toBe(payload);
});

const REDIRECTED = { value: 'open', headers: [{ name: 'mqtt.topic', value: 'commands/pump/set' }] };
const post = (record: object) =>
  fetch(`http://127.0.0.1:${node.port('http')}/api/v1/topics/orders/records`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(record),
  });

/** Sends while the metadata store fails, and restarts from the files that kill -9 would then leave. */
async function crashDuringOutage(send: () => Promise<unknown>, whileStopped = () => {}): Promise<void> {
  const other = await openMetaStore(join(directory.path, 'other'));
  await other.close();
  const outage = vi
    .spyOn(Object.getPrototypeOf(other), 'transact')
    .mockResolvedValue({ outcome: 'unknown' } as never);
  await send();
  const image = `${directory.path}.image`;
  copyCrashImage(directory.path, image);
  await restart(OPEN, () => {
    outage.mockRestore();
    directory.remove();
    renameSync(image, directory.path);
    whileStopped();
  });
}

it.each<[string, (path: string) => void]>([
  ['truncated', (path) => truncateSync(path, 40)],
  ['zeroed', (path) => writeFileSync(path, Buffer.alloc(100))],
  ['missing, as after a restore', (path) => rmSync(path)],
])('delivers a queued redirect if redirects.cache is %s', async (_name, damage) => {
  await start();
  await sleep('commands/pump/#');
  vi.spyOn(Scopes.prototype, 'observe').mockReturnValue(true);
  await crashDuringOutage(
    () => post(REDIRECTED),
    () => damage(join(directory.path, 'data', 'redirects.cache')),
  );
  expect(node.hub.mapping.redirects.hasAny(logOf('orders').topicId)).toBe(false);
  expect(await acknowledge(await pump())).toBe('open');
});

it("keeps an application's order while its redirect is stored, and delays no other client", async () => {
  await start();
  let release!: () => void;
  const stored = new Promise<void>((resolve) => {
    release = resolve;
  });
  vi.spyOn(RedirectWriter.prototype, 'put').mockReturnValue(stored);
  const additions = vi.spyOn(node.hub.mapping.redirects, 'addAt');
  const principal = inProcessPrincipal('test');
  const [first, second] = [new Producer(node.hub, principal), new Producer(node.hub, principal)];
  const produce = async (producer: Producer, headers = {}) =>
    (await producer.append('orders', parseRecords('orders', { value: 'x', headers })))[0]!.offset;
  const offsets = [produce(first, { 'mqtt.topic': 'commands/pump/set' }), produce(first)] as const;
  const posted = post(REDIRECTED);
  await expect.poll(() => additions.mock.calls.length, PATIENT).toBe(2);
  await produce(second);
  await post({ value: 'x' });
  await produceTo(node.port('kafka'), { topic: 'orders' }, 'x');
  expect(logOf('orders').highWatermark).toBe(3);
  release();
  expect(await offsets[0]).toBeLessThan(await offsets[1]);
  expect((await posted).status).toBe(200);
});

describe.each(['Kafka', 'HTTP'])('the first redirect of a %s producer', (protocol) => {
  const send = () =>
    protocol === 'Kafka'
      ? produceTo(
          node.port('kafka'),
          { topic: 'orders', headers: { 'mqtt.topic': 'commands/pump/set' } },
          'open',
        )
      : post(REDIRECTED);

  it('is stored before its record reaches the log', async () => {
    await start();
    const { put } = RedirectWriter.prototype;
    const logEnds = new Set<number>();
    vi.spyOn(RedirectWriter.prototype, 'put').mockImplementation(async function (
      this: RedirectWriter,
      ...entry
    ) {
      await put.apply(this, entry);
      logEnds.add(logOf('orders').pendingEnd);
    });
    await send();
    expect([...logEnds, logOf('orders').highWatermark]).toEqual([0, 1]);
  });

  it('is counted and replayed after a crash, although the metadata store never took it', async () => {
    await start();
    await sleep('commands/pump/#');
    vi.spyOn(Scopes.prototype, 'observe').mockReturnValue(true);
    await crashDuringOutage(send);
    expect(await session()).toMatchObject({ queued: 1 });
    const client = await connect(node.port('mqtt'));
    await subscribe(client, '$replay/earliest/commands/pump/set');
    expect(await acknowledge(client)).toBe('open');
    await expect.poll(async () => String(await node.hub.cacheFiles.read('redirects')), PATIENT).toBe('');
  });
});

/** Each stores a command in `orders`, and leaves no trace of that in the metadata. */
const UNRECORDED: Record<string, () => Promise<void>> = {
  async 'its redirect was never stored'() {
    vi.spyOn(RedirectWriter.prototype, 'put').mockResolvedValue();
    const headers = { 'mqtt.topic': 'commands/pump/set' };
    await produceTo(node.port('kafka'), { topic: 'orders', headers }, 'open');
  },
  async 'the history lacks its rule'() {
    node.hub.mapping.mappings.configure({ rules: [mappingRule({ match: 'commands/#', topic: 'orders' })] });
    await publish(await connect(node.port('mqtt')), 'commands/pump/set', { payload: 'open' });
  },
};

describe.each(Object.entries(UNRECORDED))('a command in another topic, if %s', (_cause, send) => {
  beforeEach(async () => {
    await start();
    await sleep('commands/pump/#');
    await append('orders', others(1000), 'x'.repeat(100));
    await send();
    expect(logOf('orders').highWatermark).toBe(1001);
    await append('commands', ['commands/pump/next'], 'close');
    await indexed();
  });

  it.each(['kept', 'lost'])('arrives in order although the scope misses it (index %s)', async (index) => {
    vi.spyOn(Scopes.prototype, 'observe').mockReturnValue(true);
    await restart(OPEN, index === 'lost' ? removeIndex : undefined);
    expect(node.hub.mapping.scopes.of(['commands/pump/#']).has(logOf('orders'))).toBe(false);
    const client = await pump();
    expect([await acknowledge(client), await acknowledge(client)]).toEqual(['open', 'close']);
  });

  it('is a last value', async () => {
    await restart();
    await expect.poll(() => site().api('mqtt/last-values'), PATIENT).toMatchObject({ isPartial: false });
    const client = await connect(node.port('mqtt'));
    await subscribe(client, '$last/commands/pump/set');
    expect(await acknowledge(client)).toBe('open');
  });

  it('is counted and replayed once the index has read it', async () => {
    await restart(OPEN, removeIndex);
    await node.hub.topicIndex.query(['other']).find(logOf('orders'), 0, 1001);
    await expect.poll(session, PATIENT).toMatchObject({ queued: 2 });
    const client = await connect(node.port('mqtt'));
    await subscribe(client, '$replay/earliest/commands/pump/set');
    expect(await acknowledge(client)).toBe('open');
  });
});

it('learns of a redirect from the dispatcher alone, also in a re-created topic', async () => {
  await start();
  const { mapping, topics } = node.hub;
  vi.spyOn(mapping.redirects, 'addAt').mockReturnValue(undefined);
  const screen = await connect(node.port('mqtt'));
  await subscribe(screen, 'commands/#');
  const headers = { 'mqtt.topic': 'commands/pump/set' };
  for (const payload of ['first', 'second']) {
    await produceTo(node.port('kafka'), { topic: 'jobs', headers }, payload);
    expect(await acknowledge(screen)).toBe(payload);
    expect(mapping.scopes.of(['commands/#']).has({ topic: 'jobs' })).toBe(true);
    await topics.delete('jobs');
  }
});

it('reads nothing of another topic at its return, also after a change of its own rule', async () => {
  await start();
  await sleep('commands/pump/#');
  await append('orders', others(2000), 'x'.repeat(100));
  await append('commands', ['commands/pump/set'], 'open');
  await indexed();
  await restart(OPEN + rule('valve/{id}', { topic: 'commands', key: '{id}' }));
  await node.hub.topicIndex.caughtUp();
  await expect.poll(() => site().api('mqtt/last-values'), PATIENT).toMatchObject({ isPartial: false });
  const read = vi.spyOn(logOf('orders'), 'read');
  expect(await acknowledge(await pump())).toBe('open');
  expect(read).not.toHaveBeenCalled();
  expect(indexMetric('topic_index_read_bytes_total')).toBeLessThan(1000);
});

it.each(['while it runs', 'at its start'])(
  "sends backlogs, replays and last values if a hub loses another topic's volume %s",
  async (when) => {
    await start();
    await sleep('commands/pump/#');
    await append('orders', others(10));
    await append('commands', ['commands/pump/set'], 'open');
    const lose = () => void unmount(join(directory.path, 'cold'));
    if (when === 'at its start') await restart(OPEN, lose);
    else lose();
    await node.broker.reconfigure(node.broker.config);
    const lookUp = vi.spyOn(logOf('orders'), 'offsetForTime');
    for (const filter of ['$replay/-1h/commands/#', '$last/commands/#']) {
      const client = await connect(node.port('mqtt'));
      expect(await subscribe(client, filter)).toEqual([1]);
      expect(await acknowledge(client)).toBe('open');
    }
    expect(await acknowledge(await pump())).toBe('open');
    expect(lookUp).not.toHaveBeenCalled();
    expect(node.logged.filter((line) => line.includes('mqtt-last-values-not-sent'))).toEqual([]);
    expect(await site().api('mqtt/last-values?filter=commands/%23')).toMatchObject({ isPartial: false });
    expect(await site().api('mqtt/last-values?filter=orders/%23')).toMatchObject({ isPartial: true });
  },
);

it("gets its retained message while another topic's are still being indexed", async () => {
  await start();
  const sender = await connect(node.port('mqtt'));
  await publish(sender, 'commands/pump/set', { retain: true, payload: 'open' });
  // Only a read that never ends is left to the tailer.
  vi.spyOn(logOf('orders') as never, 'readCached').mockReturnValue(undefined as never);
  const held = new Promise<never>((resolve) =>
    onTestFinished(() => resolve({ refused: 'storage', message: '' } as never)),
  );
  const read = vi.spyOn(logOf('orders'), 'read').mockReturnValue(held);
  await publish(sender, 'orders/1', { retain: true, qos: 0 });
  await expect.poll(() => read.mock.calls.length, PATIENT).toBeGreaterThan(0);
  const waits = vi.spyOn(RetainedTailer.prototype, 'settledAfterRetry');
  const client = await pump();
  await subscribe(client, 'commands/pump/#');
  expect(await acknowledge(client)).toBe('open');
  expect(waits).not.toHaveBeenCalled();
  await subscribe(client, 'orders/#');
  expect(waits).toHaveBeenCalledOnce();
});

it('keeps its index at a restart, and when a comment moves a mapping rule', async () => {
  const mapping = rule('valve/{id}', { topic: 'commands', key: '{id}' });
  await start(OPEN + mapping);
  await sleep('valve/pump');
  for (const topic of ['orders', 'commands']) await append(topic, [...others(2000), 'pump'], 'x'.repeat(100));
  await indexed();
  for (const comment of ['', '# The valves\n']) {
    await restart(OPEN + comment + mapping);
    await expect.poll(session, PATIENT).toMatchObject({ queued: 1, queuedIsEstimate: false });
    await indexed();
    expect(indexMetric('topic_index_read_bytes_total')).toBe(0);
  }
});

it('counts, lists and reads only its own branch of a wide filter', async () => {
  await start(SECURED);
  await sleep('commands/+/set');
  await append('commands', others(50));
  await expire('commands');
  await append('commands', ['commands/pump/set'], 'open');
  for (let batch = 0; batch < 20; batch++) await append('commands', others(100));
  await expect
    .poll(session, PATIENT)
    .toMatchObject({ queued: 1, queuedIsEstimate: false, lostToRetention: 0, hasUnknownLoss: false });
  const listed = () => site().lines('devices messages pump -o json');
  await expect.poll(listed, PATIENT).toMatchObject([{ mqttTopic: 'commands/pump/set', state: 'queued' }]);

  const checks = vi.spyOn(node.hub.access, 'allowsMqtt');
  const client = await pump();
  expect(await acknowledge(client)).toBe('open');
  await append('commands', ['commands/pump/set'], 'close');
  expect(await acknowledge(client)).toBe('close');
  expect(checks.mock.calls.length).toBeLessThan(10);

  await append('commands', [...others(100), 'commands/pump/set']);
  await acknowledge(client);
  await expect.poll(listed, PATIENT).toMatchObject(Array(3).fill({ state: 'acknowledged' }));
});

it('keeps the queue of a wide filter while its only rule is missing, and lists the denied command', async () => {
  await start(SECURED);
  await sleep('commands/+/set');
  await node.reload(SECURED.replace('commands/{client_id}/#', 'other/#'));
  await append('commands', ['commands/pump/set'], 'open');
  await expect
    .poll(() => site().lines('devices messages pump -o json'), PATIENT)
    .toMatchObject([{ reason: 'not-authorized' }]);
  const client = await pump();
  await expect.poll(() => node.logged.join(), PATIENT).toContain('mqtt-delivery-held');
  await node.reload(SECURED);
  expect(await acknowledge(client)).toBe('open');
});
