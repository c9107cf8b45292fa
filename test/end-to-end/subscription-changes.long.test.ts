// A change of subscriptions loses no stored message, and never takes a value back.
import type { IPublishPacket } from 'mqtt-packet';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { type Connected, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { untilTrue } from '../helpers/wait.ts';
import { leave, message, ping } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { type CommandHubs, startCommandHubs } from './command-hubs.ts';
import { PATIENT } from './commands-fixture.ts';

const numbers = (count: number, first = 0) =>
  Array.from({ length: count }, (_, index) => String(first + index));
const withWindow = (receiveMaximum: number, clean = false) => ({
  clean,
  properties: { sessionExpiryInterval: clean ? 0 : 600, receiveMaximum },
});
const label = ({ payload, retain, dup }: IPublishPacket) =>
  `${payload}${retain ? ' retained' : ''}${dup ? ' again' : ''}`;

/** Unlike the shared helpers, this leaves the messages that precede the answer unread. */
async function change(client: Connected, cmd: 'subscribe' | 'unsubscribe', topic: string, qos: 0 | 1 = 1) {
  const messageId = client.nextPacketId();
  client.send({ cmd, messageId, subscriptions: [{ topic, qos }], unsubscriptions: [topic] });
  await client.until(() =>
    client.received.some((each) => each.cmd !== 'publish' && each.messageId === messageId),
  );
}

/** Acknowledges messages up to the one with this label, and returns their labels. */
async function receiveUntil(client: Connected, last: string): Promise<string[]> {
  const labels: string[] = [];
  while (labels.at(-1) !== last) {
    const packet = await client.next();
    if (packet.cmd !== 'publish') continue;
    labels.push(label(packet));
    if (packet.qos > 0) client.send({ cmd: 'puback', messageId: packet.messageId! });
  }
  return labels;
}

describe.each([1, 3])('with %i node(s)', (nodeCount) => {
  let running: CommandHubs;
  let site: CommandHubs['site'];
  beforeAll(async () => {
    running = await startCommandHubs(nodeCount);
    site = running.site;
  }, 60_000);
  afterAll(() => running.stop());
  afterEach(() => vi.restoreAllMocks());

  async function send(topic: string, payloads: readonly string[], retain = false): Promise<void> {
    const sender = await site.device('', {});
    sender.send(
      ...payloads.map((payload, index) => publishPacket(topic, { payload, retain, messageId: index + 1 })),
    );
    for (const _ of payloads) await sender.expect('puback');
    await leave(sender);
  }

  it.each([
    ['commands', false, []],
    ['settings', true, ['199 retained']],
  ])('a client that moves to a wider filter gets all 200 %s', async (id, retain, retained) => {
    const topic = `commands/${id}/set`;
    const client = await site.device(id, withWindow(20));
    await subscribe(client, topic);
    await send(`commands/${id}/other`, ['before its filter']);
    await Promise.all([send(topic, numbers(200), retain), send('commands/unrelated', numbers(20))]);
    await change(client, 'subscribe', `commands/${id}/#`);
    await change(client, 'unsubscribe', topic);
    await send(`commands/${id}/other`, ['end']);
    expect(await receiveUntil(client, 'end')).toEqual([...numbers(200), ...retained, 'end']);
  });

  it('a returning device that renews its subscription with UNSUBSCRIBE gets its queue', async () => {
    await site.offline('heater');
    await site.send('heater', numbers(48));
    const heater = await site.device('heater', withWindow(10));
    await change(heater, 'unsubscribe', 'commands/heater');
    await change(heater, 'subscribe', 'commands/heater');
    await site.send('heater', ['48']);
    expect(await receiveUntil(heater, '48')).toEqual(numbers(49));
    await site.expectReceipts(
      'heater',
      numbers(49).map((id) => `${id} acknowledged`),
    );
  });

  /** Leaves 2 commands unacknowledged, and 10 queued. */
  async function leaveUnsubscribed(id: string, otherFilter?: string): Promise<void> {
    const device = await site.subscribed(id, withWindow(2));
    await site.send(id, numbers(12));
    await message(device).then(() => message(device));
    if (otherFilter !== undefined) await change(device, 'subscribe', otherFilter);
    await change(device, 'unsubscribe', `commands/${id}`);
    await leave(device);
  }

  it('a device that moves to a wider filter keeps its queue while it is offline', async () => {
    await leaveUnsubscribed('mover', 'commands/mover/#');
    await site.send('mover', ['12']);
    await expect.poll(() => site.api('mqtt/sessions/mover'), PATIENT).toMatchObject({ queued: 13 });
    const device = await site.device('mover');
    expect(await receiveUntil(device, '12')).toEqual(['0 again', '1 again', ...numbers(11, 2)]);
    await site.expectReceipts(
      'mover',
      numbers(13).map((id) => `${id} acknowledged`),
    );
  });

  it.each([
    ['clean-start', undefined],
    ['cancelled', undefined],
    ['cancelled', 'replies/none'],
  ])('the queue of an ended subscription gets the receipt %s (other filter: %s)', async (reason, filter) => {
    const id = `${reason}${filter?.length ?? 0}`;
    await leaveUnsubscribed(id, filter);
    await site.send(id, ['after its end']);
    if (reason === 'cancelled') await site.run(`devices cancel ${id}`);
    const device = await site.subscribed(id, withWindow(2, reason === 'clean-start'));
    await site.send(id, ['new']);
    expect(await receiveUntil(device, 'new')).toEqual(['new']);
    await site.expectReceipts(id, [...numbers(12).map((each) => `${each} ${reason}`), 'new acknowledged']);
  });

  it.each([false, true])('an ended replay stops at once (after a reconnect: %s)', async (reconnects) => {
    const id = `replay-${reconnects}`;
    await send(`commands/${id}`, numbers(20));
    let client = await site.device(id, withWindow(1));
    await subscribe(client, `replies/${id}`, `$replay/earliest/commands/${id}`);
    if (reconnects) {
      await message(client);
      client = await leave(client).then(() => site.device(id, withWindow(1)));
    }
    const { messageId } = await message(client);
    await send(`commands/${id}`, ['live']);
    await change(client, 'unsubscribe', `commands/${id}`);
    client.send({ cmd: 'puback', messageId });
    await send(`replies/${id}`, ['end']);
    expect(await receiveUntil(client, 'end')).toEqual(['end']);
  });

  it.each(['', '$last/'])(
    'each repeated SUBSCRIBE to "%s…" gets its value between the updates',
    async (prefix) => {
      const topic = `commands/gauge${prefix.length}`;
      const client = await site.device('', withWindow(2, true));
      await subscribe(client, topic);
      for (const first of [0, 10]) {
        await send(topic, numbers(10, first), true);
        await change(client, 'subscribe', prefix + topic);
      }
      await send(topic, ['20'], true);
      expect(await receiveUntil(client, '20')).toEqual([
        ...numbers(10),
        '9 retained',
        ...numbers(10, 10),
        '19 retained',
        '20',
      ]);
    },
  );

  it('screens that repeat SUBSCRIBE during retained updates never see a value go back', async () => {
    const gauges = ['a', 'b', 'c', 'd'].map((name) => `commands/wall/${name}`);
    const updates = numbers(200);
    const qosOf = (index: number) => (index % 8 === 0 ? 1 : 0);
    const screens = await Promise.all(
      numbers(40).map((id, index) => site.device(`screen-${id}`, withWindow(20, index % 3 > 0))),
    );
    const subscribeAll = () =>
      Promise.all(
        screens.map((screen, index) => change(screen, 'subscribe', 'commands/wall/#', qosOf(index))),
      );
    await subscribeAll();
    const receiving = screens.map((screen) => receiveUntil(screen, 'end'));
    const sending = gauges.map(async (topic) => {
      for (let first = 0; first < updates.length; first += 50) await send(topic, numbers(50, first), true);
    });
    for (const count of [10, 210, 410, 610]) {
      await screens[1]!.until(() => screens[1]!.received.length > count);
      await subscribeAll();
    }
    await Promise.all(sending);
    await send('commands/wall/end', ['end']);
    await Promise.all(receiving);
    for (const { received } of screens)
      for (const gauge of gauges) {
        const packets = received.flatMap((each) =>
          each.cmd === 'publish' && each.topic === gauge ? each : [],
        );
        const values = packets.map(({ payload }) => Number(payload));
        expect(values.join()).toBe(values.toSorted((a, b) => a - b).join());
        expect(
          packets
            .filter(({ retain }) => !retain)
            .map(label)
            .join(),
        ).toBe(updates.join());
      }
  });

  /** The device unsubscribes without acknowledging its settings, which are then replaced. */
  async function leaveUnanswered(id: string, settings: readonly string[], otherFilter?: string) {
    const device = await site.subscribed(id);
    if (otherFilter !== undefined) await subscribe(device, otherFilter);
    await send(`commands/${id}`, settings, true);
    for (const _ of settings) await message(device);
    await change(device, 'unsubscribe', `commands/${id}`);
    await leave(device);
    await send(`commands/${id}`, ['new'], true);
    // Indexes the new setting on the devices' node, while it can still be read.
    const probe = await site.device('', {});
    await subscribe(probe, `commands/${id}`);
    await message(probe);
  }

  it.each([
    ['a failed partition', { refused: 'storage' }, 'replies/none'],
    ['a session without subscriptions', { refused: 'storage', isTemporary: true }, undefined],
  ] as const)('a retained setting follows the resends of %s', async (id, refusal, otherFilter) => {
    await leaveUnanswered(id, ['older', 'old'], otherFilter);
    const reads = running.hubs[1 % nodeCount]!.topics.get('commands')!.partitions.map((partition) =>
      vi.spyOn(partition, 'read').mockResolvedValue({ ...refusal, message: 'offline' }),
    );
    const readCount = () => reads.reduce((sum, { mock }) => sum + mock.calls.length, 0);
    const device = await site.device(id);
    await untilTrue(() => readCount() > 0);
    await subscribe(device, `commands/${id}`);
    const before = readCount();
    await expect.poll(readCount, PATIENT).toBeGreaterThan(before);
    vi.restoreAllMocks();
    expect(await receiveUntil(device, 'new retained')).toEqual(['older again', 'old again', 'new retained']);
    await ping(device);
  });
});
