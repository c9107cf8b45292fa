// `mqtt.command_lifetime`: a command that has waited too long is dropped when its added device connects.
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { PASSES_MAX } from '../../protocols/mqtt/delivery/backlog/queue-reader.ts';
import { Queues } from '../../protocols/mqtt/delivery/backlog/queues.ts';
import { ReceiptWriter } from '../../protocols/mqtt/sessions/outcomes/receipt-writer.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { startCluster } from '../helpers/cluster.ts';
import { type Connected, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { newDirectory, spyOn } from '../src/backup/points/fixture.ts';
import { crashImageOf, expectCommands, Fleet, POLL, startFleet, tomlOf } from './added-fleet.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const LIFETIME = 'command_lifetime = "1m"';
const KEYS = `keep_commands = true\ndelayed_publish = true\n${LIFETIME}`;
const CLEAN = { clean: true };
const OPEN_KAFKA = `
[[listener]]
name = "kafka"
protocol = "kafka"
bind = "127.0.0.1:0"
anonymous = true
[[access]]
user = "ANONYMOUS"
allow = ["read", "write"]
topic = "commands"`;

async function startPump(settings = KEYS) {
  const fleet = await startFleet(newDirectory(), settings);
  await fleet.add('pump');
  return fleet;
}

async function wake(fleet: Fleet, fields: object = CLEAN, qos: 0 | 1 | 2 = 1, version: 4 | 5 = 4) {
  const device = await fleet.logIn('pump', fields, version);
  if (!device.connack.sessionPresent) await subscribe(device, { topic: 'commands/pump/#', qos });
  return device;
}

/** Shows that no other command precedes a new one. */
async function expectOnly(fleet: Fleet, device: Connected, ...ids: string[]): Promise<void> {
  await expectCommands(device, ...ids);
  await fleet.command('pump', 'last');
  await expectCommands(device, 'last');
}

async function statesOf(fleet: Fleet): Promise<string[]> {
  const { deliveries } = await fleet.get('mqtt/devices/pump/messages?direction=to-device');
  return deliveries.map(({ receiptId, state, reason }) => `${receiptId} ${reason ?? state}`).sort();
}

test.each([
  ['clean', 0, KEYS],
  ['clean', 1, KEYS],
  ['persistent', 0, KEYS],
  ['persistent', 1, KEYS],
  ['persistent', 1, LIFETIME],
] as const)('a %s device at QoS %i gets only recent commands (%#)', async (kind, qos, settings) => {
  const fleet = await startPump(settings);
  const fields = { clean: kind === 'clean' };
  await fleet.command('pump', 'before-first');
  fleet.clock.skip(MINUTE);
  const first = await wake(fleet, fields, qos);
  await expectOnly(fleet, first);
  await fleet.leave(first, 'pump');
  await fleet.command('pump', 'old');
  await fleet.command('pump/a', 'own-long', 3600);
  fleet.clock.skip(MINUTE);
  await fleet.command('pump/b', 'own-short', 1);
  await fleet.command('pump', 'recent');
  fleet.clock.skip(MINUTE / 4);
  await expectOnly(fleet, await wake(fleet, fields, qos), 'own-long', 'recent');
  await fleet.expectReceipts(
    'pump',
    ...['before-first', 'old', 'own-short'].map((id) => `${id} expired`),
    ...['last', 'own-long', 'recent', 'last'].map((id) => `${id} ${qos ? 'acknowledged' : 'sent'}`),
  );
});

test.each(['clean', 'persistent'])(
  'an unacknowledged command is not repeated late to a %s device',
  async (kind) => {
    const fleet = await startPump();
    const fields = { clean: kind === 'clean' };
    const first = await wake(fleet, fields);
    await fleet.command('pump', 'on');
    await first.expect('publish');
    await fleet.leave(first, 'pump');
    fleet.clock.skip(MINUTE);
    await expectOnly(fleet, await wake(fleet, fields));
    await fleet.expectReceipts('pump', 'on expired', 'last acknowledged');
  },
);

test.each(['clean', 'persistent'])('a retained command waits for a %s device', async (kind) => {
  const fleet = await startPump();
  const fields = { clean: kind === 'clean' };
  await fleet.leave(await wake(fleet, fields), 'pump');
  await publish(await fleet.logIn('admin', CLEAN, 5), 'commands/pump/interval', {
    payload: '60',
    retain: true,
    properties: { userProperties: { 'polylog.receipt': '60' } },
  });
  fleet.clock.skip(HOUR);
  expect(await fleet.get('commands/60?to=pump')).toMatchObject({ state: 'waiting', expiresAtMs: null });
  await expectCommands(await wake(fleet, fields), '60');
  await fleet.expectReceipts('pump', '60 acknowledged');
});

describe.each(['clean', 'persistent'])('a command at QoS 0 for a %s device', (kind) => {
  const fields = { clean: kind === 'clean' };

  test('shares the fate of the older command on its topic', async () => {
    const fleet = await startPump();
    await fleet.leave(await wake(fleet, fields), 'pump');
    await fleet.command('pump/a', 'a-on');
    await fleet.command('pump/a', 'a-off', undefined, 0);
    await fleet.command('pump/b', 'b-on', 7200);
    await fleet.command('pump/b', 'b-off', undefined, 0);
    fleet.clock.skip(HOUR);
    expect(await statesOf(fleet)).toEqual(['a-off offline', 'a-on expired', 'b-off queued', 'b-on queued']);
    await expectOnly(fleet, await wake(fleet, fields), 'b-on', 'b-off');
  });

  test('follows one that is repeated because of its own expiry', async () => {
    const fleet = await startPump();
    const first = await wake(fleet, fields);
    await fleet.command('pump', 'on', 7200);
    await first.expect('publish');
    await fleet.leave(first, 'pump');
    await fleet.command('pump', 'off', undefined, 0);
    fleet.clock.skip(HOUR);
    await expectOnly(fleet, await wake(fleet, fields), 'on', 'off');
  });

  test('outlasts the lifetime if the connection ended between the older command and it', async () => {
    const fleet = await startPump();
    const properties = { receiveMaximum: 1, sessionExpiryInterval: kind === 'clean' ? 0 : 86_400 };
    await fleet.command('pump', 'off');
    await fleet.command('pump', 'on', undefined, 0);
    const first = await wake(fleet, { ...fields, properties }, 1, 5);
    await first.expect('publish');
    await fleet.leave(first, 'pump');
    fleet.clock.skip(HOUR);
    await expectOnly(fleet, await wake(fleet, fields), 'on');
  });

  test('does not arrive late behind one that was sent, and has expired since', async () => {
    const fleet = await startPump();
    await fleet.leave(await wake(fleet, fields), 'pump');
    await fleet.command('pump', 'off');
    const first = await wake(fleet, fields);
    await first.expect('publish');
    await fleet.leave(first, 'pump');
    await fleet.command('pump', 'on', undefined, 0);
    fleet.clock.skip(HOUR);
    await expectOnly(fleet, await wake(fleet, fields));
  });
});

describe.each([
  ['clean', 0, KEYS],
  ['clean', 1, KEYS],
  ['persistent', 1, KEYS],
  ['persistent', 1, LIFETIME],
] as const)('the last command on a topic, for a %s device at QoS %i (%#)', (kind, qos, settings) => {
  const fields = { clean: kind === 'clean' };

  async function startAsleep() {
    const fleet = await startPump(settings);
    await fleet.leave(await wake(fleet, fields, qos), 'pump');
    return fleet;
  }

  test('follows an older one with its own expiry, and is reported as waiting', async () => {
    const fleet = await startAsleep();
    await fleet.command('pump/a', 'on', 3600);
    for (const id of ['between', 'off']) await fleet.command('pump/a', id);
    await fleet.command('pump/b', 'unrelated');
    fleet.clock.skip(5 * MINUTE);
    expect(await statesOf(fleet)).toEqual([
      'between expired',
      'off queued',
      'on queued',
      'unrelated expired',
    ]);
    expect(await fleet.get('commands/off?to=pump')).toMatchObject({ state: 'waiting', expiresAtMs: null });
    expect(await fleet.get('commands/between?to=pump')).toMatchObject({ state: 'dropped' });
    await expectOnly(fleet, await wake(fleet, fields, qos), 'on', 'off');
    const delivered = ['on', 'off', 'last'].map((id) => `${id} ${qos ? 'acknowledged' : 'sent'}`);
    await fleet.expectReceipts('pump', 'between expired', 'unrelated expired', ...delivered);
  });

  test('expires if the older one has expired, or a recent one follows', async () => {
    const fleet = await startAsleep();
    await fleet.command('pump/a', 'a-on', 120);
    await fleet.command('pump/a', 'a-off');
    await fleet.command('pump/b', 'b-on', 3600);
    await fleet.command('pump/b', 'b-off');
    fleet.clock.skip(5 * MINUTE);
    await fleet.command('pump/c', 'c');
    await fleet.command('pump/b', 'b-recent');
    await expectOnly(fleet, await wake(fleet, fields, qos), 'b-on', 'c', 'b-recent');
  });

  test('follows a retained one only if that is delivered', async () => {
    const fleet = await startAsleep();
    const controller = await fleet.logIn('admin', CLEAN);
    for (const name of ['a', 'b']) {
      await publish(controller, `commands/pump/${name}`, { payload: `${name}-on`, retain: true });
      await fleet.command(`pump/${name}`, `${name}-off`);
    }
    await publish(controller, 'commands/pump/b', { payload: '', retain: true });
    fleet.clock.skip(5 * MINUTE);
    const replaced = kind === 'clean' ? [] : ['b-on', 'b-off', ''];
    await expectOnly(fleet, await wake(fleet, fields, qos), 'a-on', 'a-off', ...replaced);
  });

  test.each(qos > 0 ? [0, 1] : [])('follows one that is repeated, with %i more in flight', async (count) => {
    const fleet = await startPump(settings);
    const first = await wake(fleet, fields);
    await fleet.command('pump', 'on', 3600);
    if (count > 0) await fleet.command('pump', 'off');
    for (let index = 0; index <= count; index++) await first.expect('publish');
    await fleet.leave(first, 'pump');
    if (count === 0) await fleet.command('pump', 'off');
    fleet.clock.skip(5 * MINUTE);
    expect(await fleet.get('commands/off?to=pump')).toMatchObject({ state: 'waiting' });
    await expectOnly(fleet, await wake(fleet, fields), 'on', 'off');
  });
});

describe.each([
  ['clean', KEYS],
  ['persistent', KEYS],
  ['persistent', LIFETIME],
] as const)('a link that breaks between two commands, for a %s device (%#)', (kind, settings) => {
  const fields = { clean: kind === 'clean' };
  const windowOf = (receiveMaximum: number) => ({
    ...fields,
    properties: { receiveMaximum, sessionExpiryInterval: kind === 'clean' ? 0 : 86_400 },
  });

  /** The device acknowledges `on`, and receives `unanswered` without acknowledging it. */
  async function interrupt(fleet: Fleet, unanswered: string): Promise<Connected> {
    const device = await wake(fleet, windowOf(1), 1, 5);
    await expectCommands(device, 'on');
    expect(`${(await device.expect('publish')).payload}`).toBe(unanswered);
    return device;
  }

  async function breakLink(fleet: Fleet, device: Connected): Promise<void> {
    device.socket.destroy();
    await fleet.awaitOffline('pump');
  }

  async function startAsleep() {
    const fleet = await startPump(settings);
    await fleet.leave(await wake(fleet, fields), 'pump');
    return fleet;
  }

  test.each([
    ['both are overdue', 5 * MINUTE, 5 * MINUTE],
    ['the older one is overdue', 5 * MINUTE, 1000],
    ['both are recent', 1000, 1000],
  ])('does not end on the older one if %s', async (_, firstMs, secondMs) => {
    const fleet = await startAsleep();
    await fleet.command('pump', 'on', 3600);
    fleet.clock.skip(firstMs);
    await fleet.command('pump', 'off');
    fleet.clock.skip(secondMs);
    await breakLink(fleet, await interrupt(fleet, 'off'));
    fleet.clock.skip(2 * HOUR);
    expect(await fleet.get('commands/off?to=pump')).toMatchObject({ state: 'waiting' });
    await expectOnly(fleet, await wake(fleet, fields), 'off');
    await fleet.expectReceipts('pump', 'on acknowledged', 'off acknowledged', 'last acknowledged');
  });

  test.each(settings === KEYS ? ([0, 1] as const) : ([1] as const))(
    'keeps an unsent one at QoS %i waiting',
    async (qos) => {
      const fleet = await startAsleep();
      await fleet.command('pump', 'on', 3600);
      await fleet.command('pump/other', 'other', 3600);
      await fleet.command('pump', 'off', undefined, qos);
      fleet.clock.skip(5 * MINUTE);
      await breakLink(fleet, await interrupt(fleet, 'other'));
      fleet.clock.skip(2 * HOUR);
      expect(await fleet.get('commands/off?to=pump')).toMatchObject({ state: 'waiting' });
      expect(await statesOf(fleet)).toContain('off queued');
      await expectOnly(fleet, await wake(fleet, fields), 'off');
    },
  );

  test.each(['sent', 'acknowledged'])('survives a crash after the older one is %s', async (step) => {
    const before = await startAsleep();
    await before.command('pump', 'stale');
    await before.command('pump', 'on', 3600);
    for (const id of ['between', 'off']) await before.command('pump', id);
    before.clock.skip(5 * MINUTE);
    if (step === 'sent') await (await wake(before, windowOf(1), 1, 5)).expect('publish');
    else {
      await interrupt(before, 'off');
      await before.expectReceipts('pump', 'stale expired', 'between expired', 'on acknowledged');
    }
    const clock = Object.assign(new SkippingClock(), { skewMs: 2 * HOUR });
    const fleet = await startFleet(crashImageOf(before), settings, clock);
    await expectOnly(fleet, await wake(fleet, fields), 'off');
  });

  test('lets later commands expire once the last one is delivered', async () => {
    const fleet = await startAsleep();
    await fleet.command('pump', 'on', 3600);
    await fleet.command('pump', 'off');
    fleet.clock.skip(5 * MINUTE);
    const device = await wake(fleet, fields);
    await expectCommands(device, 'on', 'off');
    await fleet.command('pump', 'unanswered');
    await device.expect('publish');
    await breakLink(fleet, device);
    await fleet.command('pump', 'late');
    fleet.clock.skip(5 * MINUTE);
    await expectOnly(fleet, await wake(fleet, fields));
  });
});

describe('a command that was reported as dropped', () => {
  const RAISED = 'keep_commands = true\ncommand_lifetime = "1d"';
  const reports = {
    status: async (fleet: Fleet) =>
      expect(await fleet.polylog('devices receipts on --to pump', 4)).toContain('dropped (expired)'),
    list: async (fleet: Fleet) => expect(await statesOf(fleet)).toContain('on expired'),
  };

  async function startOverdue() {
    const fleet = await startPump();
    await fleet.command('pump', 'on');
    fleet.clock.skip(2 * MINUTE);
    await fleet.command('pump/a', 'recent');
    return fleet;
  }

  test.each([
    ['status', 'raised', RAISED],
    ['status', 'removed', 'keep_commands = "0s"'],
    ['list', 'raised', RAISED],
  ] as const)('by its %s stays dropped when the lifetime is %s', async (report, _, settings) => {
    const fleet = await startOverdue();
    await reports[report](fleet);
    await fleet.reload(tomlOf(settings));
    fleet.clock.skip(HOUR);
    await reports.status(fleet);
    expect(await statesOf(fleet)).toEqual(['on expired', 'recent queued']);
    await expectOnly(fleet, await wake(fleet), 'recent');
    await fleet.expectReceipts('pump', 'on expired', 'recent acknowledged', 'last acknowledged');
  });

  test('stays dropped after a crash and a start without the key', async () => {
    const before = await startOverdue();
    await reports.status(before);
    const fleet = await startFleet(crashImageOf(before), 'keep_commands = true');
    await expectOnly(fleet, await wake(fleet), 'recent');
  });

  test('is reported as waiting while that cannot be stored', async () => {
    const fleet = await startOverdue();
    spyOn(fleet.broker.hub.commandCutoffs, 'raise').mockResolvedValue();
    expect(await fleet.get('commands/on?to=pump')).toMatchObject({ state: 'waiting' });
    expect(await statesOf(fleet)).toEqual(['on queued', 'recent queued']);
  });

  test.each(['commands/on?to=pump', 'mqtt/devices/pump/messages'])(
    'is never one that only an unconfirmed jump of the clock has aged, in %s',
    async (path) => {
      const fleet = await startPump();
      await fleet.command('pump', 'on');
      fleet.clock.skewMs += HOUR;
      const report = JSON.stringify(await fleet.get(path));
      fleet.clock.skewMs -= HOUR;
      await fleet.command('pump/a', 'recent');
      await expectOnly(fleet, await wake(fleet), 'on', 'recent');
      expect(report).not.toContain('expired');
    },
  );

  test('can be one that has waited for the lifetime since such a jump', async () => {
    const fleet = await startPump();
    fleet.clock.skewMs += 63 * HOUR;
    await fleet.command('pump', 'on');
    fleet.clock.skip(2 * MINUTE);
    await reports.status(fleet);
  });

  test('stays dropped when an accepted jump of the clock is corrected', async () => {
    const fleet = await startPump();
    await fleet.command('pump', 'on');
    fleet.clock.skewMs += HOUR;
    await fleet.polylog('clock accept');
    await reports.status(fleet);
    fleet.clock.skewMs -= HOUR;
    await fleet.polylog('clock accept');
    await reports.status(fleet);
    await fleet.command('pump', 'recent');
    await expectOnly(fleet, await wake(fleet), 'recent');
  });

  test('is never one that the expiry of a later command would revive', async () => {
    const fleet = await startPump();
    await fleet.command('pump', 'on', 3600);
    await fleet.command('pump', 'off');
    await fleet.command('pump', 'brief', 600);
    fleet.clock.skip(5 * MINUTE);
    expect(await fleet.get('commands/off?to=pump')).toMatchObject({ state: 'waiting' });
    fleet.clock.skip(10 * MINUTE);
    await expectOnly(fleet, await wake(fleet), 'on', 'off');
  });
});

test.each([
  [1, 0],
  [50, 50],
])('the look-ahead reads %i waiting command(s) at most once', async (length, expected) => {
  const fleet = await startPump();
  const ids = Array.from({ length }, (_, index) => `${index}`);
  await Promise.all(ids.map((id) => fleet.command('pump', id)));
  const { visit } = Queues.prototype;
  let visitedCount = 0;
  spyOn(Queues.prototype, 'visit').mockImplementation(function (this: Queues, queue, visitor, selectionAt) {
    const count: typeof visitor = (item) => {
      visitedCount++;
      return visitor(item);
    };
    return visit.call(this, queue, count, selectionAt);
  });
  await expectOnly(fleet, await wake(fleet), ...ids);
  expect(visitedCount).toBe(expected);
});

test('a wake-up does not wait for the receipts of other sessions that are ending', async () => {
  const fleet = await startPump();
  const others = Array.from({ length: PASSES_MAX }, (_, index) => `valve-${index}`);
  await fleet.add(...others);
  for (const name of others) for (const id of ['a', 'b']) await fleet.command(name, `${name}-${id}`);
  await fleet.command('pump', 'on');
  let release!: (isWritten: boolean) => void;
  const written = new Promise<boolean>((resolve) => {
    release = resolve;
  });
  const hasRoom = vi.spyOn(ReceiptWriter.prototype, 'hasRoom', 'get').mockReturnValue(false);
  const settle = spyOn(ReceiptWriter.prototype, 'settle').mockReturnValue(written);
  const cancelled = Promise.all(others.map((name) => fleet.broker.messaging!.devices.cancel(name)));
  try {
    await expect.poll(() => settle.mock.calls.length, POLL).toBe(PASSES_MAX);
    hasRoom.mockRestore();
    await expectCommands(await wake(fleet), 'on');
  } finally {
    hasRoom.mockRestore();
    release(true);
    await cancelled;
  }
});

test('an old command expires although the dispatcher reaches it after the device has connected', async () => {
  const fleet = await startPump();
  await fleet.leave(await wake(fleet, {}), 'pump');
  const logger = await fleet.logIn('admin', CLEAN);
  const { hub } = fleet.broker;
  const follow = hub.follow.bind(hub);
  const resumptions: (() => void)[] = [];
  spyOn(hub, 'follow').mockImplementation((partition, options) => {
    if (partition.topic !== 'commands') return follow(partition, options);
    let tailer: ReturnType<typeof follow> | undefined;
    resumptions.push(() => {
      tailer = follow(partition, options);
    });
    return { close: () => tailer?.close() };
  });
  await subscribe(logger, 'commands/#');
  await fleet.command('pump', 'old');
  fleet.clock.skip(HOUR);
  const device = await wake(fleet, {});
  expect(resumptions).not.toEqual([]);
  for (const resume of resumptions) resume();
  await expectCommands(logger, 'old');
  await expectOnly(fleet, device);
});

describe('a slow device that stays connected', () => {
  test.each([
    ['time passes', (clock: SkippingClock) => clock.skip(HOUR)],
    ['the clock jumps ahead', (clock: SkippingClock) => (clock.skewMs += HOUR)],
    ['the clock is set back', (clock: SkippingClock) => (clock.skewMs -= HOUR)],
  ])('loses nothing while %s', async (_, wait) => {
    const fleet = await startPump();
    for (const id of ['a', 'b']) await fleet.command('pump', id);
    const device = await wake(fleet, { ...CLEAN, properties: { receiveMaximum: 1 } }, 1, 5);
    await fleet.command('pump', 'c');
    wait(fleet.clock);
    await fleet.polylog('clock accept');
    await fleet.command('pump', 'd');
    await expect.poll(() => statesOf(fleet), POLL).toEqual(['a sent', 'b queued', 'c queued', 'd queued']);
    await expectOnly(fleet, device, 'a', 'b', 'c', 'd');
  });

  test('gets only recent commands if it subscribes late, and none ages afterwards', async () => {
    const fleet = await startPump();
    await fleet.command('pump', 'on');
    const device = await fleet.logIn('pump', { ...CLEAN, properties: { receiveMaximum: 1 } }, 5);
    await fleet.command('pump', 'old-open', undefined, 0);
    fleet.clock.skip(HOUR);
    for (const id of ['a', 'b']) await fleet.command('pump/other', id);
    await fleet.command('pump', 'open', undefined, 0);
    await subscribe(device, 'commands/pump/#');
    fleet.clock.skip(HOUR);
    await expectOnly(fleet, device, 'a', 'b', 'open');
  });
});

test('a delayed command counts from its due time', async () => {
  const fleet = await startPump();
  const backend = await fleet.logIn('admin', CLEAN, 5);
  await subscribe(backend, { topic: 'commands/#', qos: 0 });
  await publish(backend, '$delayed/600/commands/pump', { payload: 'early' });
  await publish(backend, '$delayed/3600/commands/pump', { payload: 'late' });
  fleet.clock.skip(10 * MINUTE);
  await expectCommands(backend, 'early');
  fleet.clock.skip(50 * MINUTE);
  await expectCommands(backend, 'late');
  await expectOnly(fleet, await wake(fleet), 'late');
});

test("a producer's clock does not count, and Kafka consumers still read an expired command", async () => {
  const fleet = await startPump(KEYS + OPEN_KAFKA);
  const kafka = await RawKafka.connect(fleet.port('kafka'));
  onTestFinished(() => kafka.close());
  const produce = async (id: string, errorMs: number, headers: [string, Buffer][] = []) => {
    headers.push(['polylog.receipt', Buffer.from(id)]);
    const record = { key: Buffer.from('commands/pump'), value: Buffer.from(id), headers };
    const batch = recordBatch([record], { timestampsMs: [fleet.clock.now() + errorMs] });
    expect((await kafka.produce('commands', 0, batch)).error).toBe(0);
  };
  await produce('ahead', HOUR / 2);
  fleet.clock.skip(MINUTE + 1000);
  await produce('behind', -HOUR);
  await produce('copied', -HOUR, [['mqtt.client-id', Buffer.from('app')]]);
  expect(await fleet.get('commands/ahead?to=pump')).toMatchObject({ state: 'dropped' });
  expect(await fleet.get('commands/behind?to=pump')).toMatchObject({ state: 'waiting' });
  await expectOnly(fleet, await wake(fleet), 'behind', 'copied');
  const records = await kafka.fetchAll('commands', 0);
  expect(records.slice(0, 3).map(({ value }) => `${value}`)).toEqual(['ahead', 'behind', 'copied']);
});

test("other subscribers, a device's other messages and its replays do not expire", async () => {
  const fleet = await startPump();
  await fleet.polylog('access allow pump read --mqtt news/#');
  const logger = await fleet.logIn('admin');
  await subscribe(logger, 'commands/#');
  await fleet.leave(logger, 'admin');
  const first = await fleet.logIn('pump');
  await subscribe(first, 'commands/pump/#', 'news/#');
  await fleet.leave(first, 'pump');
  await fleet.command('pump', 'old');
  await publish(await fleet.logIn('admin', { ...CLEAN, clientId: 'editor' }), 'news/today', {
    payload: 'news',
  });
  fleet.clock.skip(HOUR);
  await expectCommands(await fleet.logIn('admin'), 'old');
  const device = await fleet.logIn('pump');
  await expectOnly(fleet, device, 'news');
  await subscribe(device, '$replay/earliest/commands/pump');
  await expectCommands(device, 'old');
});

describe('after a crash', () => {
  test.each([
    ['a short downtime', 1000, ['on']],
    ['a weekend off', 63 * HOUR, []],
    ['a start in 1970, which hides the downtime', -Date.now() + HOUR, ['on']],
  ])('a command is judged after %s', async (_, skewMs, expected) => {
    const before = await startPump();
    await before.leave(await wake(before), 'pump');
    await before.command('pump', 'on');
    const clock = Object.assign(new SkippingClock(), { skewMs });
    const fleet = await startFleet(crashImageOf(before), KEYS, clock);
    await expectOnly(fleet, await wake(fleet), ...expected);
  });

  test('commands age while the clock is unset, and keep their age when it is set', async () => {
    const clock = Object.assign(new SkippingClock(), { skewMs: -Date.now() + HOUR });
    const fleet = await startFleet(crashImageOf(await startPump()), KEYS, clock);
    await fleet.command('pump', 'old');
    clock.skip(2 * MINUTE);
    const first = await wake(fleet);
    await expectOnly(fleet, first);
    await fleet.leave(first, 'pump');
    await fleet.command('pump', 'recent');
    clock.skewMs = 63 * HOUR;
    await expectOnly(fleet, await wake(fleet), 'recent');
  });
});

test('devices send, the list of messages and the count of the queue show the expiry', async () => {
  const fleet = await startPump();
  expect(await fleet.polylog('devices send pump on --id on --wait 0s', 5)).toContain(
    'The command expires at',
  );
  await fleet.polylog('devices send @all update --id update --wait 0s', 5);
  const { timestampMs, expiresAtMs } = await fleet.get('commands/on?to=pump');
  expect(expiresAtMs - timestampMs).toBeGreaterThanOrEqual(MINUTE - 1);
  expect(await fleet.get('mqtt/devices/pump')).toMatchObject({ queued: 2 });
  fleet.clock.skip(expiresAtMs - timestampMs + 10_000);
  await fleet.command('pump', 'recent');
  expect(await fleet.polylog('devices receipts on --to pump', 4)).toContain('dropped (expired)');
  expect(await fleet.get('commands/update?to=@all')).toMatchObject({ missing: [{ reason: 'expired' }] });
  expect(await statesOf(fleet)).toEqual(['on expired', 'recent queued', 'update expired']);
  expect(await fleet.get('mqtt/devices/pump')).toMatchObject({ queued: 1 });
  expect(await fleet.polylog('devices cancel pump')).toContain('cancelled: 1');
  await fleet.expectReceipts('pump', 'on expired', 'update expired', 'recent cancelled');
});

test('a reload sets the lifetime of an existing fleet', async () => {
  const fleet = await startPump('keep_commands = "0s"');
  await fleet.command('pump', 'unlimited');
  fleet.clock.skip(HOUR);
  const device = await wake(fleet);
  await expectOnly(fleet, device, 'unlimited');
  await fleet.leave(device, 'pump');
  await fleet.command('pump', 'limited');
  fleet.clock.skip(HOUR);
  await fleet.reload(tomlOf(`keep_commands = true\n${LIFETIME}`));
  await expectOnly(fleet, await wake(fleet));
});

test('every node of a cluster applies the lifetime', async () => {
  const toml = `anonymous = true\n${tomlOf('keep_commands = true\ncommand_lifetime = "2s"')}`;
  const cluster = await startCluster({ toml });
  onTestFinished(() => cluster.stop());
  const fleet = new Fleet(() => cluster.nodes.map(({ broker }) => broker));
  await fleet.add('pump');
  for (const { broker } of cluster.nodes) {
    const id = `old-${broker.hub.cluster.nodeId}`;
    await fleet.command('pump/own', 'own', 3600);
    await fleet.command('pump/own', 'behind-own');
    await fleet.command('pump', id);
    await expect.poll(() => fleet.get(`commands/${id}?to=pump`), POLL).toMatchObject({ state: 'dropped' });
    const device = await wake(new Fleet(() => [broker]));
    await expectOnly(fleet, device, 'own', 'behind-own');
    await fleet.leave(device, 'pump');
  }
});

test('a command that one node has reported as dropped is not delivered by a node without the key', async () => {
  const cluster = await startCluster({ toml: `anonymous = true\n${tomlOf('keep_commands = true')}` });
  onTestFinished(() => cluster.stop());
  await cluster.node(1).stop();
  const reporter = await cluster.start(1, cluster.configOf(1, { settings: ['mqtt.command_lifetime=1s'] }));
  await cluster.settled();
  await cluster.electPreferred();
  const fleet = new Fleet(() => cluster.nodes.map(({ broker }) => broker));
  await fleet.add('pump');
  for (const { broker, nodeId } of cluster.nodes.slice(1)) {
    const status = (node: Fleet) => node.get(`commands/on-${nodeId}?to=pump`);
    const other = new Fleet(() => [broker]);
    await fleet.command('pump', `on-${nodeId}`);
    await expect
      .poll(() => status(new Fleet(() => [reporter.broker])), POLL)
      .toMatchObject({ state: 'dropped' });
    expect(await status(other)).toMatchObject({ state: 'dropped' });
    const device = await wake(other);
    await expectOnly(fleet, device);
    await fleet.leave(device, 'pump');
  }
});
