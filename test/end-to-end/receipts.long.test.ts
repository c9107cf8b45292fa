import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import type { Hub } from '../../protocols/port/index.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { publish, subscribe } from '../helpers/mqtt-operations.ts';
import { type SecureHub, startSecureHub } from '../helpers/secure-hub.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { RoamingCluster } from '../protocols/mqtt/roaming/roaming-fixture.ts';
import { leave, message, PERSISTENT, ping } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { acknowledge, commandSite, PATIENT } from './commands-fixture.ts';

const RECEIPTS = 'receipts_topic = "receipts"\n';
const EXPIRED = { 'mqtt.expiry': '0' };
const settings = (mqtt = RECEIPTS) =>
  withShippedSettings(`[topics]\npartitions = 3\n[[topic]]\nname = "commands"\n[mqtt]\n${mqtt}`);
const listener = (name: string) =>
  `\n[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\n`;
const toml = (mqtt?: string) => settings(mqtt) + ['mqtt', 'kafka', 'http'].map(listener).join('');
const numbered = (count: number) => Array.from({ length: count }, (_, index) => `c${index}`);
const asking = (id: string) => ({ payload: id, properties: { userProperties: { 'polylog.receipt': id } } });

let node: SecureHub;
let site: ReturnType<typeof commandSite>;
beforeAll(async () => {
  node = await startSecureHub(toml());
  const adminUrl = `http://127.0.0.1:${node.port('http')}`;
  site = commandSite({ kafkaPort: node.port('kafka'), mqttPort: node.port('mqtt'), adminUrl });
});
afterAll(() => node.stop());

async function reload(mqtt: string): Promise<void> {
  await node.reload(toml(mqtt));
  onTestFinished(async () => void (await node.reload(toml())));
}

function failReceipts(hub: Hub) {
  const append = hub.publish.bind(hub);
  const fault = { attempts: 0, end: () => spy.mockRestore() };
  const spy = vi.spyOn(hub, 'publish').mockImplementation((partition, ...rest) => {
    if (partition.topic !== 'receipts') return append(partition, ...rest);
    fault.attempts++;
    return Promise.resolve({ refused: 'storage', message: 'failed by the test' });
  });
  onTestFinished(fault.end);
  return fault;
}

it('starts when a reload names the topic', async () => {
  await reload('');
  const pump = await site.subscribed('pump');
  await site.send('pump', ['before']);
  await acknowledge(pump);
  await ping(pump);
  await reload(RECEIPTS);
  await site.send('pump', ['c-81']);
  await acknowledge(pump);
  const { partition, offset } = (await site.lines('consume commands --contains c-81'))[0];
  await expect
    .poll(() => site.receiptsOf('pump'), PATIENT)
    .toEqual([
      {
        key: 'c-81',
        id: 'c-81',
        clientId: 'pump',
        outcome: 'acknowledged',
        mqttTopic: 'commands/pump',
        topic: 'commands',
        partition,
        offset,
        time: expect.stringMatching(/^\d{4}-.*Z$/),
      },
    ]);
});

it('lets only the hub write receipts', async () => {
  const client = await site.subscribed('forger');
  await subscribe(client, 'receipts/forger');
  expect(await publish(client, 'receipts/forger')).toBe(0x90);
  const producer = kafkajsOn(node.port('kafka')).producer();
  await producer.connect();
  onTestFinished(() => producer.disconnect());
  await site.send('forger', ['forged'], { 'mqtt.topic': 'receipts/forger' });
  await site.send('forger', ['real'], EXPIRED);
  let packet = await message(client);
  while (packet.topic !== 'receipts/forger') packet = await message(client);
  expect(JSON.parse(String(packet.payload))).toMatchObject({ id: 'real' });
  await expect(producer.send({ topic: 'receipts', messages: [{ value: 'x' }] })).rejects.toThrow();
});

it('gives each matching session its own outcome', async () => {
  const join = async (id: string, qos: 0 | 1 | 2, fields = {}, topic = 'commands/all') => {
    const client = await site.device(id, fields);
    await subscribe(client, { topic, qos });
    return client;
  };
  await join('qos0', 0);
  await join('small', 1, { properties: { maximumPacketSize: 100 } });
  const [qos2, refusing, leaving] = [
    await join('qos2', 2, PERSISTENT),
    await join('refusing', 1),
    await join('leaving', 1),
  ];
  const member = await join('member', 1, {}, '$share/g/commands/all');
  await publish(await site.device('backend', {}), 'commands/all', {
    ...asking('a'),
    qos: 2,
    payload: 'x'.repeat(100),
  });
  qos2.send({ cmd: 'pubrec', messageId: (await message(qos2)).messageId });
  await acknowledge(refusing, 0x99);
  await acknowledge(member);
  await message(leaving);
  await leave(leaving);
  const outcomes = {
    qos0: 'sent',
    small: 'too-large',
    qos2: 'acknowledged',
    refusing: 'refused',
    leaving: 'disconnected',
    member: 'acknowledged',
  };
  for (const [id, outcome] of Object.entries(outcomes)) await site.expectReceipts(id, [`a ${outcome}`]);
});

it("reports an offline session's drops when it returns", async () => {
  await reload(`${RECEIPTS}queue_count_max = 1`);
  await site.offline('away');
  await publish(await site.device('backend', {}), 'commands/away', { ...asking('qos0'), qos: 0 });
  await expect.poll(() => site.lines('consume commands --contains qos0'), PATIENT).toHaveLength(1);
  await site.send('away', ['late'], EXPIRED);
  await site.send('away', [...numbered(600), 'last']);
  expect(await acknowledge(await site.device('away'))).toBe('last');
  const displaced = numbered(600).map((id) => `${id} queue-limit`);
  await site.expectReceipts('away', ['qos0 offline', 'late expired', ...displaced, 'last acknowledged']);
});

it.each(['clean-start', 'session-deleted', 'session-expired', 'disconnected'])(
  'reports the queued and in-flight messages of a session that ends: %s',
  async (reason) => {
    const client = await site.subscribed(reason, {
      clean: false,
      properties: { sessionExpiryInterval: 60, receiveMaximum: 1 },
    });
    await site.send(reason, ['done', ...numbered(300)]);
    await acknowledge(client);
    await message(client);
    const sessionExpiryInterval = { 'session-expired': 1, disconnected: 0 }[reason] ?? 60;
    client.send({ cmd: 'disconnect', properties: { sessionExpiryInterval } });
    await client.end();
    if (reason === 'clean-start') await site.device(reason, {});
    if (reason === 'session-deleted')
      await fetch(`http://127.0.0.1:${node.port('http')}/api/v1/mqtt/sessions/${reason}`, {
        method: 'DELETE',
      });
    await site.expectReceipts(reason, ['done acknowledged', ...numbered(300).map((id) => `${id} ${reason}`)]);
  },
);

it('writes none for a replay, a retained message, a last value, a copy or an invalid ID', async () => {
  await site.send('late', ['old'], { 'mqtt.retain': '1' });
  const first = await site.device('late');
  for (const prefix of ['', '$last/']) {
    await subscribe(first, `${prefix}commands/late`);
    expect(await acknowledge(first)).toBe('old');
  }
  for (const headers of [
    { 'polylog.origin': 'other-hub' },
    { 'polylog.via': 'other-hub' },
    { 'mqtt.topic': 'commands/late', 'mqtt.client-id': 'publisher' },
    { 'polylog.receipt': 'x'.repeat(257) },
  ]) {
    await site.send('late', ['copy'], headers);
    await acknowledge(first);
  }
  await site.send('late', ['new']);
  await acknowledge(first);
  await site.expectReceipts('late', ['new acknowledged']);
  expect(node.logged.join()).toContain('mqtt-receipt-id-invalid');

  await site.send('replay', numbered(3));
  const replaying = await site.device('replay', {
    clean: false,
    properties: { sessionExpiryInterval: 60, receiveMaximum: 1 },
  });
  await subscribe(replaying, '$replay/earliest/commands/replay');
  await site.send('replay', ['new']);
  await acknowledge(replaying);
  await message(replaying);
  await leave(replaying);
  const resumed = await site.device('replay');
  for (const id of ['c1', 'c2', 'new']) expect(await acknowledge(resumed)).toBe(id);
  await site.expectReceipts('replay', ['new acknowledged']);
});

it('keeps the receipt of a message that is acknowledged before it is resent', async () => {
  const first = await site.subscribed('eager');
  await site.send('eager', ['a', 'b']);
  const [, { messageId }] = [await message(first), await message(first)];
  await leave(first);
  const second = await site.device('eager', {
    clean: false,
    properties: { sessionExpiryInterval: 60, receiveMaximum: 1 },
  });
  second.send({ cmd: 'puback', messageId });
  expect([await acknowledge(second), await acknowledge(second)]).toEqual(['a', 'b']);
  await site.expectReceipts('eager', ['a acknowledged', 'b acknowledged']);
});

it('does not apply a late acknowledgement to another message after progress was lost', async () => {
  const first = await site.subscribed('slow');
  const fault = failReceipts(node.hub);
  // The unwritten receipt keeps the packet ID of "old" off the disk, as a crash would.
  await site.send('slow', ['expired'], EXPIRED);
  await site.send('slow', ['old']);
  const { messageId } = await message(first);
  await leave(first);
  await site.send('slow', ['new']);
  await reload(`${RECEIPTS}queue_count_max = 1`);
  const second = await site.device('slow');
  fault.end();
  expect(String((await message(second)).payload)).toBe('new');
  second.send({ cmd: 'puback', messageId });
  await ping(second);
  await site.device('slow', {});
  expect((await site.outcomesOf('slow')).filter((line) => line.startsWith('new'))).toEqual([
    'new clean-start',
  ]);
});

it('bounds the receipts that cannot be written, serves other clients, and loses none', async () => {
  await site.subscribed('flooded', PERSISTENT, 0);
  const [leaving, other] = [await site.subscribed('unstored'), await site.subscribed('other')];
  await site.offline('reset');
  const fault = failReceipts(node.hub);
  await site.send('flooded', numbered(600));
  await site.send('reset', ['a']);
  await site.send('unstored', ['a']);
  await acknowledge(leaving);
  await leave(leaving);
  await publish(await site.device('backend', {}), 'commands/other');
  await acknowledge(other);
  const [, returned] = await Promise.all([
    expect(site.device('reset', {})).rejects.toThrow('the connection ended'),
    site.device('unstored'),
  ]);
  expect(String((await message(returned)).payload)).toBe('a');
  expect((await site.api('mqtt/devices/flooded')).counters.delivered).toBe(256);
  expect(JSON.stringify(await site.api('problems'))).toContain('receipts-delayed');
  fault.end();
  await site.device('reset', {});
  await site.expectReceipts('reset', ['a clean-start']);
  await site.expectReceipts(
    'flooded',
    numbered(600).map((id) => `${id} sent`),
  );
});

it('cancels nothing while the receipts cannot be written', async () => {
  await site.offline('kept');
  await site.send('kept', ['a']);
  const fault = failReceipts(node.hub);
  expect((await site.run('devices cancel kept')).err).toContain('may still be queued');
  fault.end();
  expect(await acknowledge(await site.device('kept'))).toBe('a');
});

it('writes every receipt, and no false one, through kill -9', async () => {
  const directory = temporaryDirectory();
  let hub = await startHubProcess(directory.path, settings());
  onTestFinished(async () => {
    await hub.kill();
    directory.remove();
  });
  const before = commandSite(hub);
  await before.offline('gate');
  await before.send('gate', ['wrong']);
  await before.run('devices cancel gate');
  await before.send('gate', ['corrected']);
  const first = await before.subscribed('pump');
  await before.send('pump', [...numbered(200), 'ignored']);
  for (let count = 0; count < 100; count++) await acknowledge(first);
  // SUBACK follows a write of the session's progress.
  first.send({ cmd: 'subscribe', messageId: 9, subscriptions: [{ topic: 'other', qos: 1 }] });
  await first.until(() => first.received.some(({ cmd }) => cmd === 'suback'));
  for (let count = 0; count < 50; count++) await acknowledge(first);
  await hub.kill();
  hub = await startHubProcess(directory.path, settings());
  const after = commandSite(hub);
  expect(await acknowledge(await after.device('gate'))).toBe('corrected');
  const second = await after.device('pump');
  while ((await acknowledge(second)) !== 'c199');
  await expect
    .poll(async () => new Set(await after.outcomesOf('pump')), PATIENT)
    .toEqual(new Set(numbered(200).map((id) => `${id} acknowledged`)));
});

it('repeats a message whose node failed before it wrote the receipt', async () => {
  const roaming = await RoamingCluster.start({
    settings: ['mqtt.receipts_topic=receipts', 'topics.partitions=3'],
    toml: '[[topic]]\nname = "commands"\n',
  });
  onTestFinished(() => roaming.cluster.stop());
  const { id, coordinator, first } = roaming.newClient();
  const [doomed, survivor] = [coordinator, first].map((nodeId) => commandSite(roaming.cluster.node(nodeId)));
  const client = await doomed.subscribed(id);
  await survivor.send(id, ['a']);
  await acknowledge(client);
  await survivor.expectReceipts(id, ['a acknowledged']);
  const fault = failReceipts(roaming.hub(coordinator));
  await subscribe(client, 'stores/progress');
  await survivor.send(id, ['b', 'c']);
  await acknowledge(client);
  client.send({ cmd: 'subscribe', messageId: 9, subscriptions: [{ topic: 'other', qos: 1 }] });
  await vi.waitUntil(() => fault.attempts >= 2, PATIENT);
  roaming.cluster.kill(coordinator);
  const returned = await vi.waitFor(() => survivor.device(id), PATIENT);
  expect(await acknowledge(returned)).toBe('b');
  expect(String((await message(returned)).payload)).toBe('c');
  // Receipts are written at least once. A takeover discards a late release, and an incomplete scan is repeated.
  await subscribe(returned, 'stores/progress/again');
  await roaming.cluster.settled();
  await leave(returned);
  await vi.waitFor(() => survivor.device(id, {}), PATIENT);
  await survivor.expectReceipts(id, ['a acknowledged', 'b acknowledged', 'c clean-start']);
});
