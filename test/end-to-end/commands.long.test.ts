// No stale command, and no misleading receipt.
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { DeliveryReader } from '../../protocols/mqtt/delivery/backlog/record-reader.ts';
import { type Connected, publish, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { leave, message, PERSISTENT } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { write } from '../src/topic-index/index-fixture.ts';
import { type CommandHubs, PASSWORD, startCommandHubs } from './command-hubs.ts';
import { acknowledge, PATIENT } from './commands-fixture.ts';

const numbered = (count: number) => Array.from({ length: count }, (_, index) => `c${index}`);
const asking = (id: string, properties = {}) => ({
  payload: id,
  properties: { userProperties: { 'polylog.receipt': id }, ...properties },
});
const withWindow = (receiveMaximum: number) => ({
  clean: false,
  properties: { sessionExpiryInterval: 600, receiveMaximum },
});

async function receive(client: Connected, count: number) {
  const packets = [];
  while (packets.length < count) packets.push(await message(client));
  return packets;
}

describe.each([1, 3])('with %i node(s)', (nodeCount) => {
  let running: CommandHubs;
  let site: CommandHubs['site'];
  beforeAll(async () => {
    running = await startCommandHubs(nodeCount);
    site = running.site;
  }, 60_000);
  afterAll(() => running.stop());

  function reload(changes: string): Promise<void> {
    onTestFinished(() => running.reload(''));
    return running.reload(changes);
  }

  async function passTime(durationMs: number): Promise<void> {
    const { clock } = running.hubs[0]!;
    const endMs = clock.now() + durationMs;
    await expect.poll(() => clock.now(), PATIENT).toBeGreaterThan(endMs);
  }

  const problems = async (kind: string): Promise<string> =>
    ((await site.api('problems')).items as { kind: string; message: string }[])
      .flatMap((problem) => (problem.kind === kind ? problem.message : []))
      .join('\n');

  const alreadySentTo = async (clientId: string) =>
    (await site.receiptsOf(clientId))
      .flatMap((receipt) => ('alreadySent' in receipt ? receipt.id : []))
      .sort();

  async function post(path: string, body: object): Promise<void> {
    const response = await fetch(`${running.adminUrl}/api/v1/${path}`, {
      method: 'POST',
      headers: { authorization: `Basic ${btoa(`operator:${PASSWORD}`)}`, 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
    expect(response.ok, await response.text()).toBe(true);
  }

  it('creates the topics of receipts and client events before their first records', async () => {
    const exists = (name: string) => running.hubs.every(({ topics }) => topics.get(name) !== undefined);
    expect(exists('receipts')).toBe(true);
    await reload('[mqtt]\nreceipts_topic = "outcomes"\nclient_events_topic = "presence"');
    await expect.poll(() => ['outcomes', 'presence'].every(exists), PATIENT).toBe(true);
  });

  it('writes receipts only for the topics of mqtt.receipts_for', async () => {
    const [pump, screen] = [await site.subscribed('pump'), await site.device('screen')];
    await subscribe(screen, 'replies/#');
    await site.send('pump', ['stop']);
    await acknowledge(pump, 0x83);
    await publish(pump, 'replies/pump', asking('stop'));
    await acknowledge(screen);
    await reload('[mqtt]\nreceipts_for = ["commands/#", "replies/+"]');
    await publish(pump, 'replies/pump', asking('listed'));
    await acknowledge(screen);
    await site.expectReceipts('pump', ['stop refused']);
    await site.expectReceipts('screen', ['listed acknowledged']);
  });

  it('resends no expired QoS 1 command after a silent loss of the link, but completes QoS 2', async () => {
    const silent = await site.subscribed('door', PERSISTENT, 2);
    const backend = await site.device('backend', {});
    await publish(backend, 'commands/door', asking('lasting'));
    for (const [index, id] of ['exact', 'answered', ...numbered(30)].entries()) {
      const fields = { ...asking(id, { messageExpiryInterval: 3 }), messageId: index + 1 };
      backend.send(publishPacket('commands/door', { ...fields, qos: id === 'exact' ? 2 : 1 }));
    }
    const [, , answered] = await receive(silent, 33);
    await passTime(3000);
    const door = await site.device('door', withWindow(1));
    door.send({ cmd: 'puback', messageId: answered!.messageId });
    await site.send('door', ['new']);
    expect(await acknowledge(door)).toBe('lasting');
    const { messageId, payload } = await message(door);
    expect(String(payload)).toBe('exact');
    door.send({ cmd: 'pubrec', messageId });
    await door.expect('pubrel');
    door.send({ cmd: 'pubcomp', messageId });
    expect(await acknowledge(door)).toBe('new');
    await site.expectReceipts('door', [
      ...['lasting', 'exact', 'answered', 'new'].map((id) => `${id} acknowledged`),
      ...numbered(30).map((id) => `${id} expired`),
    ]);
    expect(await alreadySentTo('door')).toEqual(numbered(30).sort());
  });

  it('reads an expiry as a number or a duration, and names any other header value', async () => {
    await site.offline('valve');
    const [ended, lasting] = [
      ['1.0', '1s', '-3'],
      ['3600.0', '1h'],
    ];
    for (const expiry of [...ended, ...lasting])
      await site.send('valve', [expiry], { 'mqtt.expiry': expiry });
    expect(await problems('header-invalid')).toBe('');
    const invalid = {
      'mqtt.retain': 'true',
      'mqtt.response-topic': 'a/#',
      'polylog.receipt': '',
    };
    await site.send('valve', ['invalid'], invalid);
    await passTime(1000);
    const valve = await site.device('valve');
    for (const id of [...lasting, 'invalid']) expect(await acknowledge(valve)).toBe(id);
    await site.expectReceipts('valve', [
      ...ended.map((id) => `${id} expired`),
      ...lasting.map((id) => `${id} acknowledged`),
    ]);
    for (const [name, value] of Object.entries(invalid))
      await expect.poll(() => problems('header-invalid'), PATIENT).toContain(`${name}="${value}"`);
  });

  it('lists a problem while the configuration ignores a request for receipts', async () => {
    const problem = () => expect.poll(() => problems('receipts-off'), PATIENT);
    await problem().toBe('');
    await reload('[mqtt]\nreceipts_topic = ""');
    await site.send('nobody', ['a']);
    await problem().toMatch(/topic "commands".*set mqtt.receipts_topic/);
    await reload('[mqtt]\nreceipts_for = ["other/#"]');
    await problem().toContain('"commands/nobody" to mqtt.receipts_for');
    await running.reload('');
    await problem().toBe('');
  });

  it('delivers delayed commands to eight partitions in order of due time, then of arrival', async () => {
    const [crane, backend] = [await site.device('crane'), await site.device('backend', {})];
    await subscribe(crane, 'commands/crane/#');
    await publish(backend, '$delayed/0/commands/crane/first');
    await acknowledge(crane);
    for (const [index, payload] of numbered(60).entries())
      backend.send(
        publishPacket(`$delayed/1/commands/crane/${index}`, { payload, qos: 1, messageId: index + 1 }),
      );
    expect((await receive(crane, 60)).map(({ payload }) => String(payload))).toEqual(numbered(60));
  });

  it("cancels an offline device's commands, and keeps its subscriptions and other sessions", async () => {
    for (const id of ['gate', 'auditor']) {
      const client = await site.device(id);
      await subscribe(client, 'commands/gate/#');
      await leave(client);
    }
    for (const id of numbered(4)) await site.send('gate', [id], {}, `commands/gate/${id}`);
    await site.send('gate', ['late'], { 'mqtt.expiry': '0' });
    const cancel = async () => JSON.parse((await site.run('devices cancel gate -o json')).out);
    expect(await cancel()).toEqual({ clientId: 'gate', cancelled: 4, alreadySent: 0 });
    expect(await cancel()).toMatchObject({ cancelled: 0 });
    expect((await site.lines('devices messages gate -o json'))[0]).toMatchObject({ reason: 'cancelled' });
    await site.send('gate', ['corrected']);
    expect(await acknowledge(await site.device('gate'))).toBe('corrected');
    expect(await acknowledge(await site.device('auditor'))).toBe('c0');
    await site.expectReceipts('gate', [
      ...numbered(4).map((id) => `${id} cancelled`),
      'late expired',
      'corrected acknowledged',
    ]);
    expect((await site.run('devices cancel stranger')).err).toContain('has no persistent session');
  });

  it('cancels the commands of a silent connection, and counts those that were sent', async () => {
    const silent = await site.subscribed('lift', withWindow(3), 2);
    await publish(await site.device('backend', {}), 'commands/lift', { ...asking('exact'), qos: 2 });
    await site.send('lift', numbered(7));
    const [{ messageId }] = await receive(silent, 3);
    expect((await site.run('devices cancel lift')).out).toMatch(/cancelled: 5\nAlready sent.*: 3 /);
    await site.send('lift', ['corrected']);
    const lift = await site.device('lift');
    expect(await lift.expect('pubrel')).toMatchObject({ messageId });
    lift.send({ cmd: 'pubcomp', messageId });
    expect(await acknowledge(lift)).toBe('corrected');
    await site.expectReceipts('lift', [
      ...['exact', ...numbered(7)].map((id) => `${id} cancelled`),
      'corrected acknowledged',
    ]);
    expect(await alreadySentTo('lift')).toEqual(['c0', 'c1', 'exact']);
  });

  it('keeps the connection of a device that has nothing to cancel', async () => {
    const siren = await site.subscribed('siren');
    await site.send('siren', ['on']);
    await acknowledge(siren);
    await site.expectReceipts('siren', ['on acknowledged']);
    expect((await site.run('devices cancel siren')).out).toMatch(/cancelled: 0\nAlready sent.*: 0\n/);
    await site.send('siren', ['off']);
    expect(await acknowledge(siren)).toBe('off');
  });

  it("tells a logger's receipt from that of the addressed device", async () => {
    await site.offline('mixer');
    const logger = await site.device('logger', {});
    await subscribe(logger, '+/mixer');
    await site.send('mixer', ['stop']);
    await acknowledge(logger);
    await site.expectReceipts('logger', ['stop acknowledged']);
    expect(await site.receiptsOf('logger')).toMatchObject([{ mqttTopic: 'commands/mixer' }]);
    expect(await site.receiptsOf('mixer')).toEqual([]);
  });

  it('charges a receipt to its sender, and never to the subscriber', async () => {
    await reload('[[quota]]\nclient_id = "centre"\nproducer_message_rate = 1');
    const charges: string[] = [];
    const watched = new Set<object>();
    for (const { quotas } of running.hubs) {
      const meterOf = quotas.meter.bind(quotas);
      const spy = vi.spyOn(quotas, 'meter').mockImplementation((principal, clientId, account) => {
        const meter = meterOf(principal, clientId, account);
        if (principal.inProcess || watched.has(meter)) return meter;
        watched.add(meter);
        const charge = meter.charge.bind(meter);
        meter.charge = (key, amount) => {
          if (key === 'producer_message_rate') charges.push(...Array(amount).fill(clientId));
          charge(key, amount);
        };
        return meter;
      });
      onTestFinished(() => spy.mockRestore());
    }
    const [centre, sender] = [await site.subscribed('centre'), await site.device('sender', {})];
    await site.send('centre', numbered(300));
    expect(charges.splice(0)).toHaveLength(600);
    for (const [topic, fields, count] of [
      ['replies/centre', asking('unlisted'), 1],
      ['commands/centre', { payload: 'alarm' }, 1],
      ['commands/centre', asking('direct'), 2],
      ['$delayed/0/commands/centre', asking('delayed'), 2],
    ] as const) {
      await publish(sender, topic, fields);
      expect(charges.splice(0)).toEqual(Array(count).fill('sender'));
    }
    for (const id of [...numbered(300), 'alarm', 'direct', 'delayed'])
      expect(await acknowledge(centre)).toBe(id);
    expect(charges).toEqual([]);
    await post('topics/commands/records', {
      value: 'x',
      headers: [{ name: 'polylog.receipt', value: 'http' }],
    });
    expect(charges).toHaveLength(2);
  });

  it("reports the commands of a deleted user's session as session-deleted", async () => {
    await post('users', { name: 'tenant', password: PASSWORD });
    for (const { cluster } of running.hubs) await cluster.sync();
    await site.offline('fan', { ...PERSISTENT, username: 'tenant', password: Buffer.from(PASSWORD) });
    await site.send('fan', ['a']);
    expect((await site.run('users delete tenant')).err).toBe('');
    await site.expectReceipts('fan', ['a session-deleted']);
  });

  it.each([[[]], [['kept']]])(
    'records each queued command that is dropped by a huge UNSUBSCRIBE and DISCONNECT, apart from %j',
    async (kept) => {
      const id = `heater${kept.length}`;
      const filter = `commands/${id}/#`;
      const first = await site.device(id);
      for (const topic of [filter, ...kept.map((name) => `commands/${id}/${name}`)])
        await subscribe(first, topic);
      // Too large to be stored with the session once they have ended.
      const others = numbered(140).map((name) => `commands/${name.padEnd(1000, '-')}`);
      await subscribe(first, ...others);
      await leave(first);
      await site.send(id, numbered(48));
      for (const name of kept) await site.send(id, [name], {}, `commands/${id}/${name}`);
      let heater = await site.device(id, withWindow(10));
      await receive(heater, 10);
      heater.send({ cmd: 'unsubscribe', messageId: 5, unsubscriptions: [filter, ...others] });
      await heater.expect('unsuback');
      await leave(heater);
      heater = await site.device(id, withWindow(10));
      const sent = await receive(heater, 10);
      await subscribe(heater, filter);
      for (const { messageId } of sent) heater.send({ cmd: 'puback', messageId });
      await site.send(id, ['new']);
      for (const name of [...kept, 'new']) expect(await acknowledge(heater)).toBe(name);
      await site.expectReceipts(id, [
        ...numbered(48).map((name, index) => `${name} ${index < 10 ? 'acknowledged' : 'unsubscribed'}`),
        ...[...kept, 'new'].map((name) => `${name} acknowledged`),
      ]);
      await expect
        .poll(async () => (await site.api(`mqtt/devices/${id}`)).counters.dropped, PATIENT)
        .toBe(38);
    },
  );

  it.each([
    ['return', PERSISTENT, 200],
    ['clean-start', {}, 1300],
  ])('finds a request among 10,000 QoS 0 messages without reading them: %s', async (id, fields, readsMax) => {
    await site.offline(id);
    const log = running.hubs
      .map(({ topics }) => topics.partition('commands', 0)!)
      .find(({ isLeader }) => isLeader)!;
    const messages = Array.from({ length: 10_000 }, (_, at) => ({
      topic: `commands/${id}`,
      qos: 0,
      asks: at === 7000,
    }));
    await write(log, messages);
    await site.send(id, ['last']);
    for (const { topics } of running.hubs)
      await expect.poll(() => topics.partition('commands', 0)!.highWatermark, PATIENT).toBe(log.logEndOffset);
    const reads = vi.spyOn(DeliveryReader.prototype, 'read');
    onTestFinished(() => reads.mockRestore());
    const device = await site.device(id, fields);
    if (id === 'return') expect(await acknowledge(device)).toBe('last');
    await site.expectReceipts(id, ['ID offline', `last ${id === 'return' ? 'acknowledged' : id}`]);
    expect(reads.mock.calls.length).toBeLessThan(readsMax);
  });
});
