// A waiting command never arrives stale, twice or against a later one.
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { Queues } from '../../protocols/mqtt/delivery/backlog/queues.ts';
import { DeliveryReader } from '../../protocols/mqtt/delivery/backlog/record-reader.ts';
import { DurableSession } from '../../protocols/mqtt/delivery/durable/durable-session.ts';
import { CLEAN_SENDS_MAX } from '../../protocols/mqtt/fleet/commands/held-commands.ts';
import { RepeatableCommands } from '../../protocols/mqtt/fleet/commands/repeatable-commands.ts';
import { HELD_MAX } from '../../protocols/mqtt/sessions/state-records/held-record.ts';
import { CLEAN, drain, numbers, powerOff, produce, send, wake, wakeUp } from '../commands/traffic.ts';
import { startCluster } from '../helpers/cluster.ts';
import { subscribe } from '../helpers/mqtt-operations.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { newDirectory, spyOn } from '../src/backup/points/fixture.ts';
import { crashImageOf, expectCommands, Fleet, POLL, startFleet, tomlOf } from './added-fleet.ts';

const KEY = 'keep_commands = true';
const SLOW = { timeout: 120_000 };

describe.each([1, 3])('on %i node(s)', SLOW, (nodeCount) => {
  let fleet: Fleet;
  let stop: () => Promise<unknown>;
  let deviceCount = 0;
  beforeAll(async () => {
    if (nodeCount === 1) {
      const hub = await startSecureHub(tomlOf(KEY));
      [fleet, stop] = [new Fleet(() => [hub.broker]), hub.stop];
    } else {
      const cluster = await startCluster({ toml: `anonymous = true\n${tomlOf(KEY)}` });
      [fleet, stop] = [new Fleet(() => cluster.nodes.map(({ broker }) => broker)), () => cluster.stop()];
    }
  }, SLOW.timeout);
  afterAll(() => stop());

  const add = async () => {
    const name = `plug-${++deviceCount}`;
    await fleet.add(name);
    return name;
  };

  test.each([
    [0, CLEAN],
    [1, CLEAN],
    [0, {}],
    [1, {}],
  ])('the newest QoS 0 command follows a waiting one, at QoS %i with %o', async (qos, fields) => {
    const name = await add();
    await wakeUp(fleet, name, qos, fields);
    await send(fleet, name, 'before', { qos: 0 });
    await send(fleet, name, 'ON');
    await send(fleet, `${name}/other`, 'alone', { qos: 0, hasReceipt: true });
    await send(fleet, name, ['dim', 'OFF'], { qos: 0, hasReceipt: true });
    await send(fleet, `${name}/mode`, 'auto');
    expect(await fleet.polylog(`devices messages ${name}`)).toMatch(
      /dropped +offline +dim\n.*queued +- +OFF/,
    );
    const device = await fleet.logIn(name, fields);
    if (fields === CLEAN) await subscribe(device, { topic: `commands/${name}/#`, qos });
    expect(await drain(fleet, device, name)).toEqual(['ON', 'OFF', 'auto']);
    await fleet.expectReceipts(name, 'alone offline', 'dim offline', 'OFF sent');
    await send(fleet, name, 'later', { qos: 0 });
    expect(await wakeUp(fleet, name, qos, fields)).toEqual([]);
  });

  test('a QoS 0 command is dropped with the expired one before it', async () => {
    const name = await add();
    await send(fleet, name, 'OFF', { expirySeconds: 1, hasReceipt: true });
    await send(fleet, name, 'ON', { qos: 0, hasReceipt: true });
    await expect.poll(() => fleet.polylog(`devices messages ${name}`), POLL).toMatch(/expired +OFF/);
    expect(await wakeUp(fleet, name)).toEqual([]);
    await fleet.expectReceipts(name, 'OFF expired', 'ON offline');
  });

  test('a QoS 0 command is cancelled with the one before it', async () => {
    const name = await add();
    await send(fleet, name, 'ON', { hasReceipt: true });
    await send(fleet, name, 'OFF', { qos: 0, hasReceipt: true });
    await send(fleet, `${name}/other`, 'alone', { qos: 0, hasReceipt: true });
    await fleet.polylog(`devices cancel ${name}`);
    expect(await wakeUp(fleet, name)).toEqual([]);
    await fleet.expectReceipts(name, 'ON cancelled', 'OFF cancelled', 'alone offline');
  });

  test('cancelling says how to remove a retained command', async () => {
    const name = await add();
    await send(fleet, name, 'open', { retain: true });
    expect(await fleet.polylog(`devices cancel ${name}`)).toContain('polylog retained clear TOPIC');
    await fleet.polylog(`retained clear commands/${name}`);
    expect(await wakeUp(fleet, name)).toEqual([]);
  });

  test('a QoS 0 command follows one that is repeated', async () => {
    const name = await add();
    await send(fleet, name, 'ON');
    const device = await wake(fleet, name);
    await device.expect('publish');
    await powerOff(fleet, device, name);
    await send(fleet, name, 'OFF', { qos: 0 });
    expect(await wakeUp(fleet, name)).toEqual(['ON', 'OFF']);
  });

  test.each([
    ['waiting', 0],
    ['live', 0],
    ['live', 2],
  ])('an unacknowledged command is not repeated after a %s one at QoS %i', async (kind, qos) => {
    const name = await add();
    await send(fleet, name, 'ON', { hasReceipt: true });
    if (kind === 'waiting') await send(fleet, name, 'OFF', { qos });
    const device = await wake(fleet, name, 2);
    await device.expect('publish');
    if (kind === 'live') await send(fleet, name, 'OFF', { qos });
    await device.expect('publish');
    await powerOff(fleet, device, name);
    expect(await wakeUp(fleet, name)).toEqual([]);
    await fleet.expectReceipts(name, 'ON disconnected');
  });

  test('a QoS 0 command follows one that a resumed session repeats, which a clean start then does not', async () => {
    const name = await add();
    await send(fleet, name, 'ON');
    const first = await wake(fleet, name, 1, {});
    await first.expect('publish');
    await powerOff(fleet, first, name);
    await send(fleet, name, 'OFF', { qos: 0 });
    const second = await fleet.logIn(name);
    for (const payload of ['ON', 'OFF']) expect(`${(await second.expect('publish')).payload}`).toBe(payload);
    await powerOff(fleet, second, name);
    expect(await wakeUp(fleet, name)).toEqual([]);
  });

  test('a QoS 0 command that waits for a SUBSCRIBE does not outlast its connection', async () => {
    const name = await add();
    const device = await fleet.logIn(name, CLEAN);
    await subscribe(device, `commands/${name}/end`);
    await send(fleet, name, 'ON', { qos: 0, hasReceipt: true });
    await send(fleet, `${name}/end`, 'passed');
    await expectCommands(device, 'passed');
    device.send({ cmd: 'pingreq' });
    await device.expect('pingresp');
    await powerOff(fleet, device, name);
    expect(await wakeUp(fleet, name)).toEqual([]);
    await fleet.expectReceipts(name, 'ON offline');
  });

  test('a QoS 0 command still follows if the device leaves after the older one', async () => {
    const name = await add();
    await send(fleet, name, 'ON');
    await send(fleet, `${name}/other`, ['a', 'b']);
    await send(fleet, name, 'OFF', { qos: 0 });
    const device = await fleet.logIn(name, { ...CLEAN, properties: { receiveMaximum: 1 } }, 5);
    await subscribe(device, `commands/${name}/#`);
    await expectCommands(device, 'ON');
    await device.expect('publish');
    await fleet.leave(device, name);
    expect(await wakeUp(fleet, name)).toEqual(['a', 'b', 'OFF']);
  });

  test.each([
    [1, 1],
    [1, 0],
    [0, 1],
  ])('a retained command at QoS %i arrives once and in order, at QoS %i', async (publishQos, qos) => {
    const name = await add();
    await send(fleet, `${name}/a`, 'first');
    await send(fleet, `${name}/b`, 'kept', { qos: publishQos, retain: true, hasReceipt: true });
    await send(fleet, `${name}/c`, 'third');
    expect(await wakeUp(fleet, name, qos)).toEqual(['first', 'kept!', 'third']);
    await send(fleet, `${name}/a`, 'fourth');
    await send(fleet, `${name}/b`, 'fifth');
    expect(await wakeUp(fleet, name, qos)).toEqual(['kept!', 'fourth', 'fifth']);
    expect(await wakeUp(fleet, name, qos)).toEqual(['kept!']);
    await fleet.expectReceipts(name, `kept ${qos && publishQos ? 'acknowledged' : 'sent'}`);
  });

  test('a resumed session gets its retained commands as MQTT defines', async () => {
    const name = await add();
    await wakeUp(fleet, name, 1, {});
    await send(fleet, name, ['3600', '0'], { retain: true });
    const device = await fleet.logIn(name);
    await expectCommands(device, '3600', '0');
    await subscribe(device, `commands/${name}/#`);
    expect(await drain(fleet, device, name)).toEqual(['0!']);
  });

  test.each([1, 0])(
    'a session resumed at QoS 0 gets a retained command of QoS %i without a SUBSCRIBE, and again after one',
    async (qos) => {
      const name = await add();
      await wakeUp(fleet, name, 0, {});
      await send(fleet, name, 'ON');
      await send(fleet, name, 'OFF', { qos, retain: true });
      const device = await fleet.logIn(name);
      await expectCommands(device, 'ON', 'OFF');
      await subscribe(device, { topic: `commands/${name}/#`, qos: 0 });
      expect(await drain(fleet, device, name)).toEqual(['OFF!']);
    },
  );

  test.each([0, 1])('a cleared or replaced retained command does not arrive at QoS %i', async (qos) => {
    const name = await add();
    const retained = { retain: true, hasReceipt: true };
    await send(fleet, `${name}/valve`, 'open', retained);
    await send(fleet, `${name}/valve`, '', { retain: true });
    expect(await wakeUp(fleet, name, qos)).toEqual([]);
    await send(fleet, `${name}/sleep`, ['3600', '0'], retained);
    expect(await fleet.polylog(`devices messages ${name}`)).toMatch(
      /dropped +replaced +3600\n.*queued +- +0/,
    );
    expect(await wakeUp(fleet, name, qos)).toEqual(['0!']);
    await fleet.expectReceipts(name, 'open replaced', '3600 replaced', `0 ${qos ? 'acknowledged' : 'sent'}`);
  });

  test.each([0, 1])('no value goes back when a new device subscribes twice at QoS %i', async (qos) => {
    const name = await add();
    const values = numbers(98, 1);
    await send(fleet, `${name}/mode`, numbers(99, 101), { retain: true });
    await send(fleet, `${name}/level`, values);
    await send(fleet, `${name}/level`, '99', { qos: 0, retain: true });
    const device = await fleet.logIn(name, { ...CLEAN, properties: { receiveMaximum: 2 } }, 5);
    await subscribe(device, { topic: `commands/${name}/end`, qos });
    await send(fleet, `${name}/end`, 'passed');
    await expectCommands(device, 'passed');
    await subscribe(device, { topic: `commands/${name}/+`, qos });
    expect(await drain(fleet, device, name)).toEqual(['199!', ...values, '99!']);
  });

  test('a repeated SUBSCRIBE does not get a retained command after a newer one that waited', async () => {
    const name = await add();
    await send(fleet, name, 'ON', { retain: true });
    await send(fleet, name, 'OFF');
    const device = await wake(fleet, name);
    await expectCommands(device, 'ON', 'OFF');
    await subscribe(device, `commands/${name}/#`);
    expect(await drain(fleet, device, name)).toEqual([]);
  });

  test('unwanted broadcasts delay no command, and a second SUBSCRIBE gets all of them', async () => {
    const [deaf, keen] = [await add(), await add()];
    const broadcasts = numbers(1000);
    await send(fleet, '@all', broadcasts);
    for (const name of [deaf, keen]) await send(fleet, name, 'stop');
    const sleeper = await wake(fleet, deaf);
    sleeper.send({ cmd: 'pingreq' });
    await expectCommands(sleeper, 'stop');
    await sleeper.expect('pingresp');
    await powerOff(fleet, sleeper, deaf);
    const device = await wake(fleet, keen);
    await expectCommands(device, 'stop');
    await subscribe(device, 'commands/@all/#');
    expect(await drain(fleet, device, keen)).toEqual(broadcasts);
    const returned = await wake(fleet, deaf);
    await subscribe(returned, 'commands/@all/#');
    expect(await drain(fleet, returned, deaf)).toEqual(broadcasts);
  });

  test('after one large command is given up, those that wait get one attempt', async () => {
    const name = await add();
    const large = (id: string, bytes = 1024) => `${id} `.padEnd(bytes, 'x');
    const chunks = numbers(8).map((index) => `chunk-${index}`);
    await send(fleet, name, [...chunks.map((id) => large(id)), large('smaller', 500)], { hasReceipt: true });
    const attempts: string[] = [];
    const breakConnections = async (count: number) => {
      for (let attempt = 0; attempt < count; attempt++) {
        const device = await wake(fleet, name);
        attempts.push(`${(await device.expect('publish')).payload}`.split(' ')[0]);
        await powerOff(fleet, device, name);
      }
    };
    await breakConnections(CLEAN_SENDS_MAX + 1);
    await send(fleet, name, large('later'), { hasReceipt: true });
    const problems = await Promise.all(numbers(nodeCount).map(() => fleet.get('problems')));
    expect(JSON.stringify(problems)).toMatch(
      new RegExp(`commands-too-large.*polylog devices cancel ${name}`),
    );
    await breakConnections(6 + CLEAN_SENDS_MAX);
    const fiveTimes = (id: string) => Array(CLEAN_SENDS_MAX).fill(id);
    expect(attempts).toEqual([...fiveTimes(chunks[0]), ...chunks.slice(1), ...fiveTimes('smaller')]);
    await breakConnections(1);
    await send(fleet, name, large('last'), { hasReceipt: true });
    await breakConnections(CLEAN_SENDS_MAX);
    expect(attempts.slice(-1 - CLEAN_SENDS_MAX)).toEqual(['later', ...fiveTimes('last')]);
    expect(await wakeUp(fleet, name)).toEqual([]);
    await fleet.expectReceipts(
      name,
      ...[...chunks, 'smaller', 'later', 'last'].map((id) => `${id} unacknowledged`),
    );
  });
});

// The header, the topic and the packet ID take 21 bytes.
test.each([
  [200, 4, false],
  [235, 4, false],
  [236, 16, true],
])(
  'twenty failed connections give up commands of %i bytes %i times',
  SLOW,
  async (bytes, count, isBlamed) => {
    const fleet = await startFleet(newDirectory(), KEY);
    await fleet.add('board');
    await send(
      fleet,
      'board',
      numbers(30).map((id) => id.padEnd(bytes)),
    );
    for (let attempt = 0; attempt < 20; attempt++) {
      const device = await wake(fleet, 'board');
      await device.expect('publish');
      await powerOff(fleet, device, 'board');
    }
    expect((await wakeUp(fleet, 'board')).map(Number)).toEqual(numbers(30 - count, count).map(Number));
    expect(JSON.stringify(await fleet.get('problems')).includes('commands-too-large')).toBe(isBlamed);
  },
);

test('a QoS 0 command follows one that was written to another partition', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('relay');
  await send(fleet, 'relay', 'before', { qos: 0 });
  const { hub } = fleet.broker;
  const other = hub.topics.get('commands')!.partitions.find(({ logEndOffset }) => logEndOffset === 0)!;
  await produce(fleet, 'relay', 'ON', { partition: other.partition });
  expect(other.logEndOffset).toBe(1);
  await send(fleet, 'relay', numbers(300), { qos: 0 });
  expect(await wakeUp(fleet, 'relay')).toEqual(['ON', '299']);
});

test('live commands of alternating QoS do not each wait for a write', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('dimmer');
  const device = await wake(fleet, 'dimmer');
  const waits = spyOn(DurableSession.prototype, 'whenStored');
  const payloads = numbers(400);
  await Promise.all(
    payloads.map((payload, index) => send(fleet, 'dimmer', payload, { qos: 1 - (index % 2) })),
  );
  expect(await drain(fleet, device, 'dimmer')).toEqual(payloads);
  expect(waits.mock.calls.length).toBeLessThan(20);
});

test('a connection remembers no command whose acknowledgement is stored', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('relay');
  const device = await wake(fleet, 'relay');
  const adds = spyOn(RepeatableCommands.prototype, 'add');
  const completions = spyOn(DurableSession.prototype, 'recordCompleted');
  await send(fleet, 'relay/first', 'ON');
  await expectCommands(device, 'ON');
  await expect.poll(() => completions.mock.contexts[0]?.isStored, POLL).toBe(true);
  await send(fleet, 'relay/second', 'OFF');
  await expectCommands(device, 'OFF');
  // A lookup would itself forget the commands of a stored session.
  vi.spyOn(completions.mock.contexts[0], 'isStored', 'get').mockReturnValue(false);
  const repeatable = adds.mock.contexts.at(-1);
  expect(repeatable.includes('commands/relay/first')).toBe(false);
  expect(repeatable.includes('commands/relay/second')).toBe(true);
});

test('each QoS 0 command overtakes the unacknowledged ones on its topic, and no others', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('relay');
  const device = await wake(fleet, 'relay');
  const commands = [
    ['relay/mode', 'auto', 1],
    ['relay', 'dim', 0],
    ['relay', 'ON', 1],
    ['relay', 'OFF', 0],
  ] as const;
  for (const [target, payload, qos] of commands) {
    await send(fleet, target, payload, { qos });
    expect(`${(await device.expect('publish')).payload}`).toBe(payload);
  }
  await powerOff(fleet, device, 'relay');
  expect(await wakeUp(fleet, 'relay')).toEqual(['auto']);
});

test(
  'a stream of QoS 0 commands is read once to find its newest, and only behind a waiting one',
  SLOW,
  async () => {
    const fleet = await startFleet(newDirectory(), KEY);
    await fleet.add('dimmer');
    await send(fleet, 'dimmer', 'ON');
    await send(fleet, 'dimmer', numbers(5000), { qos: 0 });
    const reads = spyOn(DeliveryReader.prototype, 'read');
    expect(await wakeUp(fleet, 'dimmer')).toEqual(['ON', '4999']);
    expect(reads.mock.calls.length).toBeLessThan(5050);
    await send(fleet, 'dimmer', numbers(5000), { qos: 0 });
    reads.mockClear();
    expect(await wakeUp(fleet, 'dimmer')).toEqual([]);
    expect(reads.mock.calls.length).toBeLessThan(50);
  },
);

test('every QoS 0 command behind a waiting one is sent if the queue cannot be searched', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('relay');
  await send(fleet, 'relay', 'before', { qos: 0 });
  await send(fleet, 'relay', 'ON');
  await send(fleet, 'relay', ['dim', 'OFF'], { qos: 0 });
  spyOn(Queues.prototype, 'visit').mockResolvedValue(false);
  expect(await wakeUp(fleet, 'relay')).toEqual(['ON', 'dim', 'OFF']);
});

test.each(['waiting', 'live'])(
  'a crash after a %s QoS 0 command repeats neither it nor the older one',
  async (kind) => {
    const fleet = await startFleet(newDirectory(), KEY);
    await fleet.add('relay');
    await send(fleet, 'relay', 'ON');
    if (kind === 'waiting') await send(fleet, 'relay', 'OFF', { qos: 0 });
    const device = await wake(fleet, 'relay');
    await expectCommands(device, 'ON');
    if (kind === 'live') await send(fleet, 'relay', 'OFF', { qos: 0 });
    await expectCommands(device, 'OFF');
    expect(await wakeUp(await startFleet(crashImageOf(fleet), KEY), 'relay')).toEqual([]);
  },
);

test('any number of broadcasts that a device has declined before delays no command', SLOW, async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('meter');
  await send(fleet, '@all', 'first');
  await wakeUp(fleet, 'meter');
  await send(fleet, '@all', numbers(HELD_MAX + 500));
  await send(fleet, 'meter', 'stop');
  const device = await wake(await startFleet(crashImageOf(fleet), KEY), 'meter');
  device.send({ cmd: 'pingreq' });
  await expectCommands(device, 'stop');
});
