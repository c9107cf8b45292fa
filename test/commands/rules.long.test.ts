// The rules for waiting commands, with their lifetimes, at sizes on both sides of each limit.
import { describe, expect, onTestFinished, test } from 'vitest';
import { DeliveryReader } from '../../protocols/mqtt/delivery/backlog/record-reader.ts';
import { unretainedOf } from '../../protocols/mqtt/delivery/retained/unretained-commands.ts';
import { Backlog } from '../../protocols/mqtt/fleet/commands/backlog.ts';
import { CommandQueue } from '../../protocols/mqtt/fleet/commands/command-queue.ts';
import {
  OWN_TOPICS_MAX,
  SHARED_TOPICS_MAX,
  TAIL_ONLY_MIN,
} from '../../protocols/mqtt/fleet/commands/look-ahead.ts';
import { Semaphore } from '../../storage/base/semaphore.ts';
import { crashImageOf, expectCommands, Fleet, POLL, startFleet, tomlOf } from '../end-to-end/added-fleet.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { startCluster } from '../helpers/cluster.ts';
import { writeRecord } from '../helpers/fake-mqtt-hub.ts';
import { subscribe } from '../helpers/mqtt-operations.ts';
import { untilTrue } from '../helpers/wait.ts';
import { unpackFixture } from '../release/data-archive.ts';
import { newDirectory, spyOn } from '../src/backup/points/fixture.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { CLEAN, drain, numbers, powerOff, produce, send, wake, wakeUp } from './traffic.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DEFAULT = 'keep_commands = true';
const LAYOUT = 'keep_commands = "1m"';
const PERSISTENT = {};
const SLOW = { timeout: 280_000 };

async function start(settings: string, ...names: string[]) {
  const fleet = await startFleet(newDirectory(), settings);
  await fleet.add(...names);
  return fleet;
}

async function startWithPartitions(count: number, settings: string, name: string) {
  const fleet = await startFleet(newDirectory(), settings, new SkippingClock(), count);
  await fleet.add(name);
  expect(fleet.broker.hub.topics.get('commands')!.partitions).toHaveLength(count);
  return fleet;
}

function restart(fleet: Awaited<ReturnType<typeof start>>, settings: string, downtimeMs = 0) {
  const clock = Object.assign(new SkippingClock(), { skewMs: fleet.clock.now() - Date.now() + downtimeMs });
  return startFleet(crashImageOf(fleet), settings, clock);
}

/** Subscribes with a window of one message. */
async function wakeSlowly(fleet: Fleet, name: string, isClean = true) {
  const properties = { receiveMaximum: 1, sessionExpiryInterval: isClean ? 0 : 86_400 };
  const device = await fleet.logIn(name, { clean: isClean, properties }, 5);
  await subscribe(device, `commands/${name}/#`);
  return device;
}

const problemsOf = async (fleet: Fleet) => JSON.stringify(await fleet.get('problems'));

describe('the default lifetime', () => {
  test('expires the commands of a clean device after an hour, and names the setting', async () => {
    const fleet = await start(DEFAULT, 'plug');
    await fleet.command('plug', 'ON');
    fleet.clock.skip(6 * 24 * HOUR);
    await fleet.command('plug/mode', 'auto');
    fleet.clock.skip(59 * MINUTE);
    expect(await wakeUp(fleet, 'plug')).toEqual(['auto']);
    await fleet.expectReceipts('plug', 'ON expired', 'auto acknowledged');
    expect(await problemsOf(fleet)).toMatch(/commands-expired.*plug.*mqtt\.keep_commands/);
  });

  test('spares the commands from before it applied, although it has expired a later one', async () => {
    const before = await start(`${DEFAULT}\ncommand_lifetime = "0s"`, 'plug');
    await before.command('plug/old', 'old');
    const upgraded = await restart(before, DEFAULT);
    await upgraded.command('plug/new', 'new');
    const fleet = await restart(upgraded, DEFAULT, 2 * HOUR);
    await fleet.polylog('clock accept');
    expect(await fleet.get('commands/new?to=plug')).toMatchObject({ state: 'dropped' });
    expect(await fleet.get('commands/old?to=plug')).toMatchObject({ state: 'waiting', expiresAtMs: null });
    expect(await wakeUp(fleet, 'plug')).toEqual(['old']);
  });
});

describe.each([DEFAULT, LAYOUT])('with %s', (settings) => {
  test('a persistent device at QoS 1 gets a command that has expired for the others', async () => {
    const fleet = await start(settings, 'clean', 'lazy', 'persistent');
    await wakeUp(fleet, 'lazy', 0, PERSISTENT);
    await wakeUp(fleet, 'persistent', 1, PERSISTENT);
    await fleet.command('persistent', 'own');
    await fleet.command('@all', 'unwanted');
    for (const name of ['clean', 'lazy']) await fleet.command(name, name);
    fleet.clock.skip(2 * HOUR);
    for (const name of ['clean', 'lazy'])
      expect(await fleet.get(`commands/${name}?to=${name}`)).toMatchObject({ state: 'dropped' });
    expect(await fleet.get('commands/own?to=persistent')).toMatchObject({
      state: 'waiting',
      expiresAtMs: null,
    });
    expect(await fleet.get('mqtt/devices/persistent')).toMatchObject({ queued: 1 });
    await fleet.reload(tomlOf('keep_commands = "0s"'));
    expect(await wakeUp(fleet, 'persistent', 1, PERSISTENT)).toEqual(['own']);
    expect(await wakeUp(fleet, 'lazy', 0, PERSISTENT)).toEqual([]);
    expect(await wakeUp(fleet, 'clean')).toEqual([]);
    expect(await problemsOf(fleet)).not.toContain('commands-expired');
  });
});

test.each([
  ['"1m"', '"1d"', [], ['ON']],
  ['"1d"', '"1m"', ['ON'], []],
])(
  'keep_commands = %s and command_lifetime = %s each govern their commands',
  async (kept, queued, ...expected) => {
    const fleet = await start(`keep_commands = ${kept}\ncommand_lifetime = ${queued}`, 'clean', 'persistent');
    await wakeUp(fleet, 'persistent', 1, PERSISTENT);
    for (const name of ['clean', 'persistent']) await fleet.command(name, 'ON');
    fleet.clock.skip(HOUR);
    // The device could still start clean.
    expect(await fleet.get('commands/ON?to=persistent')).toMatchObject({ state: 'waiting' });
    expect([await wakeUp(fleet, 'clean'), await wakeUp(fleet, 'persistent', 1, PERSISTENT)]).toEqual(
      expected,
    );
  },
);

describe.each(['link', 'crash'])('a %s that ends a catch-up', (cause) => {
  const interrupt = async (fleet, device, downtimeMs) => {
    if (cause === 'crash') return restart(fleet, LAYOUT, downtimeMs);
    await powerOff(fleet, device, 'gw');
    fleet.clock.skip(downtimeMs);
    return fleet;
  };

  test.each([
    [1, true],
    [1, false],
    [OWN_TOPICS_MAX - 2, true],
    [OWN_TOPICS_MAX, true],
    [2000, false],
  ])('leaves none of %i relays on (clean: %s), and other commands expire', SLOW, async (count, isClean) => {
    const before = await start(LAYOUT, 'gw');
    const sendAll = (word: string) =>
      Promise.all(numbers(count).map((id) => send(before, `gw/${id}`, `${word} ${id}`)));
    await sendAll('ON');
    await send(before, 'gw/door', 'open');
    await sendAll('OFF');
    await send(before, 'gw/light', ['dim', 'bright']);
    const device = await wakeSlowly(before, 'gw', isClean);
    await expectCommands(device, ...numbers(count).map((id) => `ON ${id}`));
    await device.expect('publish');
    const fleet = await interrupt(before, device, HOUR);
    expect(await wakeUp(fleet, 'gw')).toEqual(numbers(count).map((id) => `OFF ${id}`));
    await send(fleet, 'gw/0', 'late');
    fleet.clock.skip(HOUR);
    expect(await wakeUp(fleet, 'gw')).toEqual([]);
  });

  test.each([TAIL_ONLY_MIN - 10, 2 * TAIL_ONLY_MIN])(
    'ends each topic of a stream of %i',
    SLOW,
    async (count) => {
      const before = await start(LAYOUT, 'gw');
      await send(before, 'gw/level', 'first');
      await send(before, 'gw/early', ['ON', 'DIM', 'OFF']);
      await send(before, 'gw/door', 'open');
      await send(before, 'gw/level', numbers(count));
      await send(before, 'gw/level', 'last', { qos: 0 });
      await send(before, 'gw/light', ['dim', 'bright']);
      const device = await wakeSlowly(before, 'gw');
      await expectCommands(device, 'first', 'ON');
      await device.expect('publish');
      expect(await wakeUp(await interrupt(before, device, HOUR), 'gw')).toEqual(['OFF', 'last']);
    },
  );

  test('ends a topic whose later commands were found only in the tail', SLOW, async () => {
    const before = await start(LAYOUT, 'gw');
    await send(before, 'gw/level', numbers(2 * TAIL_ONLY_MIN));
    const device = await wakeSlowly(before, 'gw');
    await expectCommands(device, '0');
    await device.expect('publish');
    expect(await wakeUp(await interrupt(before, device, HOUR), 'gw')).toEqual([`${2 * TAIL_ONLY_MIN - 1}`]);
  });

  test.each([1, 3])(
    'ends the topics of a tail in %i partitions, also with a late command',
    SLOW,
    async (count) => {
      const before = await startWithPartitions(count, LAYOUT, 'gw');
      const levels = numbers(2 * TAIL_ONLY_MIN);
      await send(before, 'gw/level', levels);
      await send(before, 'gw/door', 'open');
      await send(before, 'gw/light', 'dim');
      await send(before, 'gw/light', 'dark', { qos: 0 });
      await send(before, 'gw/fan', ['slow', 'fast']);
      const device = await wakeSlowly(before, 'gw');
      await expectCommands(device, '0');
      await send(before, 'gw/door', 'close');
      await expectCommands(device, ...levels.slice(1), 'open');
      expect(String((await device.expect('publish')).payload)).toBe('dim');
      expect(await wakeUp(await interrupt(before, device, HOUR), 'gw')).toEqual(['dark', 'close']);
    },
  );

  test.each([0, 100, 2 * TAIL_ONLY_MIN])(
    'ends a topic whose commands at QoS 0 arrived before the SUBSCRIBE, behind %i overdue ones',
    SLOW,
    async (count) => {
      const before = await start(LAYOUT, 'gw');
      await send(before, 'gw/relay', numbers(count));
      await send(before, 'gw/door', 'open');
      before.clock.skip(HOUR);
      const device = await before.logIn('gw', { clean: true, properties: { receiveMaximum: 1 } }, 5);
      await send(before, 'gw/relay', 'ON', { qos: 0 });
      await send(before, 'gw/light', ['dim', 'bright']);
      await send(before, 'gw/relay', 'OFF', { qos: 0 });
      await subscribe(device, 'commands/gw/#');
      await expectCommands(device, 'ON');
      await device.expect('publish');
      expect(await wakeUp(await interrupt(before, device, 0), 'gw')).toEqual(['dim', 'bright', 'OFF']);
    },
  );

  test('ends a topic whose commands arrived between two SUBSCRIBEs', async () => {
    const before = await start(LAYOUT, 'gw');
    await send(before, 'gw/unwanted', 'unwanted');
    await send(before, 'gw/level', 'first');
    const device = await before.logIn('gw', { clean: true, properties: { receiveMaximum: 1 } }, 5);
    await subscribe(device, 'commands/gw/level');
    await expectCommands(device, 'first');
    await send(before, 'gw/relay', ['ON', 'OFF']);
    await send(before, 'gw/level', 'last');
    await expectCommands(device, 'last');
    await subscribe(device, 'commands/gw/relay');
    expect(String((await device.expect('publish')).payload)).toBe('ON');
    expect(await wakeUp(await interrupt(before, device, HOUR), 'gw')).toEqual(['OFF']);
  });

  test('ends a topic whose commands arrived during the first read, before their SUBSCRIBE', async () => {
    const before = await start(LAYOUT, 'gw');
    await send(before, 'gw/level', ['first', 'second']);
    const earlier = await wake(before, 'gw');
    for (const _ of ['first', 'second']) await earlier.expect('publish');
    await powerOff(before, earlier, 'gw');
    const { read } = Backlog.prototype;
    const offers = spyOn(CommandQueue.prototype, 'offer');
    spyOn(Backlog.prototype, 'read').mockImplementationOnce(async function (...args) {
      const isComplete = await read.apply(this, args);
      await send(before, 'gw/relay', ['ON', 'OFF']);
      await untilTrue(() => offers.mock.calls.length > 0);
      return isComplete;
    });
    const device = await before.logIn('gw', { clean: true, properties: { receiveMaximum: 1 } }, 5);
    await subscribe(device, 'commands/gw/level');
    await expectCommands(device, 'first', 'second');
    await send(before, 'gw/level', 'last');
    await expectCommands(device, 'last');
    await subscribe(device, 'commands/gw/relay');
    expect(String((await device.expect('publish')).payload)).toBe('ON');
    expect(await wakeUp(await interrupt(before, device, HOUR), 'gw')).toEqual(['OFF']);
  });

  test('still sends a later command that arrived during the catch-up', async () => {
    const before = await start(LAYOUT, 'gw');
    await send(before, 'gw/first', 'first');
    await send(before, 'gw/relay', 'ON');
    await send(before, 'gw/door', 'open');
    const device = await wakeSlowly(before, 'gw');
    const { messageId } = await device.expect('publish');
    await send(before, 'gw/relay', 'OFF');
    device.send({ cmd: 'puback', messageId });
    await expectCommands(device, 'ON');
    await device.expect('publish');
    expect(await wakeUp(await interrupt(before, device, HOUR), 'gw')).toEqual(['OFF']);
  });

  test('does not revive the retained commands that were cleared or replaced before the subscription', async () => {
    const before = await start(LAYOUT, 'gw');
    await send(before, 'gw/mode', '1', { retain: true });
    await send(before, 'gw/config', ['a', 'b'], { expirySeconds: 3600 });
    await send(before, 'gw/mode', '2', { retain: true });
    await send(before, 'gw/door', ['open', ''], { retain: true });
    const device = await wakeSlowly(before, 'gw', false);
    await device.expect('publish');
    const fleet = await interrupt(before, device, 0);
    const resumed = await fleet.logIn('gw', { properties: { sessionExpiryInterval: 60 } }, 5);
    expect(resumed.connack.sessionPresent).toBe(true);
    const received = await drain(fleet, resumed, 'gw');
    expect([...new Set(received.map((each) => each.replace('!', '')))]).toEqual(['a', 'b', '2']);
  });
});

test.each([
  [2000, 1],
  [2000, 0],
  ...(process.env['POLYLOG_COMMAND_TOPICS']
    ? [1, 0].map((qos) => [Number(process.env['POLYLOG_COMMAND_TOPICS']), qos])
    : []),
])('each of %i topics ends on its overdue OFF, at QoS %i', SLOW, async (count, qos) => {
  const fleet = await start(LAYOUT, 'gw');
  for (const [word, expirySeconds] of [['ON', 36_000], ['OFF']])
    for (let from = 0; from < count; from += 1000)
      await Promise.all(
        numbers(1000, from).map((id) => send(fleet, `gw/${id}`, `${word} ${id}`, { expirySeconds })),
      );
  fleet.clock.skip(HOUR);
  const expected = ['ON', 'OFF'].flatMap((word) => numbers(count).map((id) => `${word} ${id}`));
  expect(await wakeUp(fleet, 'gw', qos)).toEqual(expected);
});

test.each([1100, 2100])(
  'beside %i requests, a stream of setpoints gives its first and its newest',
  SLOW,
  async (count) => {
    const fleet = await start(DEFAULT, 'gw');
    await Promise.all(numbers(count).map((id) => send(fleet, `gw/rpc/${id}`, 'request')));
    await send(fleet, 'gw/level', 'first');
    for (let from = 0; from < 20_000; from += 1000)
      await send(fleet, 'gw/level', numbers(1000, from), { qos: 0 });
    expect(await wakeUp(fleet, 'gw')).toEqual([...Array(count).fill('request'), 'first', '19999']);
  },
);

test.each([
  [TAIL_ONLY_MIN, 0, TAIL_ONLY_MIN],
  [2048, 0, 32],
  [2048, 100, 32 + 256],
  [2048, 1000, 32 + 256 + 2048],
])(
  'the first of %i commands, of which the last %i have an expiry, waits for %i reads',
  async (count, others, readCount) => {
    const fleet = await start(DEFAULT, 'gw');
    await send(fleet, 'gw/level', numbers(count - others));
    await send(fleet, 'gw/level', numbers(others, count - others), { expirySeconds: 3600 });
    const additions = spyOn(Backlog.prototype, 'add');
    const device = await wakeSlowly(fleet, 'gw');
    await expectCommands(device, '0');
    expect(additions).toHaveBeenCalledTimes(readCount);
    expect(await drain(fleet, device, 'gw')).toEqual(numbers(count - 1, 1));
  },
);

test('the tail of a long queue is not read again when the device reaches it', SLOW, async () => {
  const fleet = await startWithPartitions(1, DEFAULT, 'gw');
  await send(fleet, 'gw/level', numbers(2040));
  for (const id of numbers(8, 2040)) await send(fleet, `gw/${id}`, id);
  const additions = spyOn(Backlog.prototype, 'add');
  await expectCommands(await wake(fleet, 'gw'), ...numbers(2048));
  expect(additions).toHaveBeenCalledTimes(32);
});

test('a long queue is read from its own end, although the log continues with the commands of another device', async () => {
  const fleet = await start(DEFAULT, 'gw', 'other');
  await send(fleet, 'gw/level', numbers(2048));
  await send(fleet, 'other/level', numbers(2048));
  const additions = spyOn(Backlog.prototype, 'add');
  const device = await wakeSlowly(fleet, 'gw');
  await expectCommands(device, '0');
  expect(additions).toHaveBeenCalledTimes(32);
  expect(await drain(fleet, device, 'gw')).toEqual(numbers(2047, 1));
});

/** Takes the rest of the node's memory for topics, and lets another backlog ask for it. Resolves once it has some. */
async function compete(fleet: Fleet, memory: Semaphore) {
  await memory.acquire(undefined, SHARED_TOPICS_MAX - memory.bytes);
  await fleet.add('rival');
  await Promise.all(numbers(OWN_TOPICS_MAX + 1).map((id) => send(fleet, `rival/${id}`, id)));
  expect(await wakeUp(fleet, 'rival')).toEqual(numbers(OWN_TOPICS_MAX + 1));
}

function watchMemory(): () => Semaphore {
  const { mock } = spyOn(Semaphore.prototype, 'acquire');
  return () =>
    mock.contexts[
      mock.calls.findIndex(([owner, topics]) => owner?.startsWith('gw') && topics > OWN_TOPICS_MAX)
    ];
}

test('a small backlog needs none of the shared memory', async () => {
  const fleet = await start(DEFAULT, 'gw', 'small');
  await Promise.all(numbers(OWN_TOPICS_MAX + 1).map((id) => send(fleet, `gw/${id}`, id)));
  await send(fleet, 'small', ['ON', 'OFF']);
  const memory = watchMemory();
  await (await wakeSlowly(fleet, 'gw')).expect('publish');
  await memory().acquire(undefined, SHARED_TOPICS_MAX);
  expect(await wakeUp(fleet, 'small')).toEqual(['ON', 'OFF']);
});

describe('a stalled backlog that gives its memory to another', () => {
  const ids = numbers(OWN_TOPICS_MAX + 50);
  const words = (word: string) => ids.map((id) => `${word} ${id}`);

  /** Only the third rule sends an OFF. */
  async function fill(fleet, offQos: number) {
    await Promise.all(ids.map((id) => send(fleet, `gw/${id}`, `ON ${id}`, { expirySeconds: 36_000 })));
    await send(fleet, 'gw/door', 'open', { qos: offQos });
    for (const word of ['DIM', 'OFF'])
      await Promise.all(ids.map((id) => send(fleet, `gw/${id}`, `${word} ${id}`, { qos: offQos })));
    fleet.clock.skip(HOUR);
  }

  test.each([
    [1, 100],
    [0, 100],
    [1, ids.length + 100],
  ])('gets the same commands, with OFF at QoS %i and a stall after %i', async (offQos, count) => {
    const fleet = await start(LAYOUT, 'gw');
    await fill(fleet, offQos);
    const expected = [...words('ON'), ...words('OFF')];
    const memory = watchMemory();
    const device = await wakeSlowly(fleet, 'gw');
    await expectCommands(device, ...expected.slice(0, count));
    const { messageId } = await device.expect('publish');
    await compete(fleet, memory());
    device.send({ cmd: 'puback', messageId });
    expect(await drain(fleet, device, 'gw')).toEqual(expected.slice(count + 1));
  });

  test('still ends each topic if it was resending', async () => {
    const fleet = await start(LAYOUT, 'gw');
    await fill(fleet, 0);
    const first = await fleet.logIn(
      'gw',
      { properties: { receiveMaximum: 10, sessionExpiryInterval: 86_400 } },
      5,
    );
    await subscribe(first, 'commands/gw/#');
    for (const _ of numbers(10)) await first.expect('publish');
    await powerOff(fleet, first, 'gw');
    const memory = watchMemory();
    const device = await fleet.logIn(
      'gw',
      { properties: { receiveMaximum: 1, sessionExpiryInterval: 86_400 } },
      5,
    );
    const { messageId } = await device.expect('publish');
    await compete(fleet, memory());
    device.send({ cmd: 'puback', messageId });
    expect(await drain(fleet, device, 'gw')).toEqual([...words('ON').slice(1), ...words('OFF')]);
  });
});

test('sixteen stalled backlogs fill the memory of their node, and stop no other', SLOW, async () => {
  const names = numbers(17).map((id) => `gw${id}`);
  const fleet = await start(DEFAULT, ...names);
  const count = SHARED_TOPICS_MAX / 16;
  await Promise.all(numbers(count).map((id) => send(fleet, `@all/${id}`, id)));
  const memory = watchMemory();
  const devices = [];
  for (const name of names) {
    if (devices.length === 16) expect(memory().bytes).toBe(SHARED_TOPICS_MAX);
    const device = await fleet.logIn(name, { clean: true, properties: { receiveMaximum: 1 } }, 5);
    await subscribe(device, 'commands/@all/#');
    devices.push(device);
    if (devices.length < names.length) await device.expect('publish');
  }
  await expectCommands(devices.at(-1), ...numbers(count));
  expect(memory().bytes).toBeLessThanOrEqual(SHARED_TOPICS_MAX);
  for (const device of devices) device.socket.destroy();
  await expect.poll(() => memory().bytes, POLL).toBe(0);
});

test('a sensor that never subscribes reads none of the broadcasts that wait for it', async () => {
  const fleet = await start(DEFAULT, 'sensor');
  await send(fleet, '@all', numbers(1000));
  await send(fleet, '@all', numbers(10), { qos: 0 });
  const reads = spyOn(DeliveryReader.prototype, 'open');
  const sensor = await fleet.logIn('sensor', CLEAN);
  sensor.send({ cmd: 'pingreq' });
  await sensor.expect('pingresp');
  sensor.send({ cmd: 'disconnect' });
  await sensor.end();
  expect(reads).not.toHaveBeenCalled();
});

test.each([
  [`${DEFAULT}\ncommand_lifetime = "1m"`, []],
  [DEFAULT, ['dim', 'open again']],
])('the sessions that release 0.10.0 stored in a catch-up finish it, with %j', async (settings, others) => {
  const directory = newDirectory();
  const { writtenAtMs } = unpackFixture('9824508f', 'catch-up', directory);
  const clock = Object.assign(new SkippingClock(), { skewMs: writtenAtMs - Date.now() });
  const fleet = await startFleet(directory, settings, clock);
  clock.skip(2 * HOUR);
  for (const name of ['clean-0', 'clean-1', 'persistent-0', 'persistent-1'])
    expect(await wakeUp(fleet, name, 1, name.startsWith('clean') ? CLEAN : PERSISTENT), name).toEqual([
      'OFF',
      ...others,
    ]);
});

describe("a Kafka producer's retained command", () => {
  const RETAIN = { headers: [{ name: 'mqtt.retain', value: '1' }] };

  test.each([
    ['is too large', 'retained_size_max = "100B"', ['kept!']],
    ['finds the store full', 'retained_count_max = 2', ['kept!']],
    ['finds the store off', 'retained_count_max = 0', ['kept', 'cleared']],
  ])('waits as an ordinary one if it %s, also after a crash', async (_, limit, others) => {
    const settings = `${LAYOUT}\n${limit}`;
    const before = await start(settings, 'plug');
    const large = ['a', 'b'].map((letter) => letter.repeat(200));
    for (const word of ['kept', 'cleared'])
      await produce(before, `plug/${word}`, word, { ...RETAIN, partition: 0 });
    for (const value of large) await produce(before, 'plug/large', value, { ...RETAIN, partition: 0 });
    await expect.poll(() => before.polylog('devices messages plug'), POLL).not.toContain('replaced');
    if (others.length === 1) await before.polylog('retained clear commands/plug/cleared');
    const fleet = await restart(before, settings);
    expect(await wakeUp(fleet, 'plug')).toEqual([...others, ...large]);
  });

  test('that could not be retained waits after a restore, unlike a cleared one', async () => {
    const settings = 'keep_commands = "0s"\nretained_size_max = "100B"';
    const before = await start(settings, 'plug');
    const large = 'ON'.padEnd(101);
    for (const value of ['open', large]) await produce(before, 'plug', value, RETAIN);
    await before.polylog('retained clear commands/plug');
    const workingDirectory = newDirectory();
    await before.polylog(`backup ${workingDirectory}/hub.tar`);
    expect(await captureCommand('restore hub.tar data', '', { workingDirectory })).toMatchObject({
      exitCode: 0,
    });
    expect(await wakeUp(await startFleet(workingDirectory, settings), 'plug')).toEqual([large]);
  });

  test('waits among more than 4,096 retained ones, until the log loses it', SLOW, async () => {
    const settings = 'keep_commands = "0s"\nretained_size_max = "100B"';
    const before = await start(settings, 'plug');
    await produce(before, 'plug/cleared', 'first', { ...RETAIN, partition: 0 });
    const large = numbers(4200).map((number) => number.padEnd(101));
    const { hub } = before.broker;
    const publish = (subtopic: string, value: string) =>
      hub.publish(hub.topics.partition('commands', 0)!, (writer) => {
        writer.isMarked = true;
        const record = { key: `commands/plug/${subtopic}`, value, headers: [['mqtt.retain', '1']] } as const;
        writeRecord(writer, hub.clock.now(), record);
      });
    await Promise.all(large.flatMap((value) => [publish('large', value), publish('cleared', 'open')]));
    await before.polylog('retained clear commands/plug/cleared');
    const fleet = await restart(before, settings);
    expect(await wakeUp(fleet, 'plug')).toEqual(large);

    const log = fleet.broker.hub.topics.partition('commands', 0)!;
    const isMarked = (offset: number) => unretainedOf(fleet.broker.hub).includes(log, offset);
    expect([4095, 4097].map(isMarked)).toEqual([true, true]);
    await log.deleteRecords(4097);
    fleet.clock.skip(MINUTE);
    await expect.poll(() => [4095, 4097].map(isMarked), POLL).toEqual([false, true]);
  });

  test('that could not be retained waits on every node', SLOW, async () => {
    const toml = `anonymous = true\n${tomlOf('keep_commands = "0s"\nretained_size_max = "100B"')}`;
    const cluster = await startCluster({ toml });
    onTestFinished(() => cluster.stop());
    const fleet = new Fleet(() => cluster.nodes.map(({ broker }) => broker));
    await fleet.add('plug');
    const large = 'ON'.padEnd(101);
    for (const { broker } of cluster.nodes) {
      await produce(fleet, 'plug', 'open', RETAIN);
      await broker.messaging!.retained.clear('commands/plug');
      await produce(fleet, 'plug', large, RETAIN);
      expect(await wakeUp(new Fleet(() => [broker]), 'plug')).toEqual([large]);
    }
  });
});
