// Commands for a device that is about to sleep, has left or was removed, or has an empty client ID.

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { QueueReader } from '../../protocols/mqtt/delivery/backlog/queue-reader.ts';
import { CatchUp } from '../../protocols/mqtt/delivery/dispatch/catch-up.ts';
import { DurableSession } from '../../protocols/mqtt/delivery/durable/durable-session.ts';
import { CommandQueue } from '../../protocols/mqtt/fleet/commands/command-queue.ts';
import { LEAVE_MS } from '../../protocols/mqtt/server/pacing/commands-before-pingresp.ts';
import { QUEUE_WAIT_MS_MAX } from '../../protocols/mqtt/server/pacing/queue-before-suback.ts';
import { CommandPause } from '../../protocols/mqtt/sessions/live/command-pause.ts';
import { DownloadWatch } from '../../protocols/mqtt/wire/output/download-watch.ts';
import { startCluster } from '../helpers/cluster.ts';
import {
  type Connected,
  connectPacket,
  publish,
  publishPacket,
  subscribe,
} from '../helpers/mqtt-operations.ts';
import { rawMqtt } from '../helpers/raw-mqtt.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { newDirectory, spyOn } from '../src/backup/points/fixture.ts';
import { crashImageOf, expectCommands, Fleet, loginOf, POLL, startFleet, tomlOf } from './added-fleet.ts';

const KEY = 'keep_commands = true';
const CLEAN = { clean: true };
const PING = { cmd: 'pingreq' } as const;
const range = (count: number) => Array.from({ length: count }, (_, index) => `${index}`);
const payloadsOf = ({ received }: Connected) =>
  received.flatMap((packet) => (packet.cmd === 'publish' ? `${packet.payload}` : []));

async function wake(fleet: Fleet, name: string, qos: 0 | 1 | 2): Promise<Connected> {
  const device = await fleet.logIn(name, CLEAN);
  await subscribe(device, { topic: `commands/${name}/#`, qos });
  return device;
}

/** The packets that the hub has sent so far precede the PUBACK of this publish. */
async function roundTrip(device: Connected): Promise<void> {
  const messageId = device.nextPacketId();
  device.send(publishPacket('readings/pump', { messageId }));
  await device.until(() =>
    device.received.some((each) => each.cmd === 'puback' && each.messageId === messageId),
  );
}

/** Makes the calls of a method wait, from the given one on, until `release`. */
function stall(prototype, method: string, from = 1) {
  const original = prototype[method];
  let release = () => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  const spy = spyOn(prototype, method).mockImplementation(async function (...parameters) {
    if (spy.mock.calls.length >= from) await released;
    return original.apply(this, parameters);
  });
  return {
    release,
    reached: () => expect.poll(() => spy.mock.calls.length, POLL).toBeGreaterThanOrEqual(from),
  };
}

describe('a PINGRESP that cannot wait for all commands at QoS 0', () => {
  const IDS = range(200);

  async function answerEarly(connectsFirst = false) {
    const fleet = await startFleet(newDirectory(), KEY);
    await fleet.add('pump');
    const early = connectsFirst ? await fleet.logIn('pump', CLEAN) : undefined;
    await Promise.all(IDS.map((id) => fleet.command('pump', id)));
    const writes = stall(DurableSession.prototype, 'whenStored', 3);
    const device = early ?? (await fleet.logIn('pump', CLEAN));
    await subscribe(device, { topic: 'commands/pump/#', qos: 0 });
    await writes.reached();
    device.send(PING);
    await roundTrip(device);
    fleet.clock.skip(QUEUE_WAIT_MS_MAX);
    await device.until(() => device.received.at(-1)!.cmd === 'pingresp');
    const count = payloadsOf(device).length;
    expect(count).toBeLessThan(IDS.length);
    writes.release();
    return { fleet, device, count };
  }

  test('leaves the rest for the next wake-up, although the device still publishes', async () => {
    const { fleet, device, count } = await answerEarly();
    for (let reply = 0; reply < 5; reply++) await roundTrip(device);
    device.send({ cmd: 'disconnect' });
    await device.end();
    expect(payloadsOf(device)).toEqual(IDS.slice(0, count));
    await expectCommands(await wake(fleet, 'pump', 0), ...IDS.slice(count));
    await fleet.expectReceipts('pump', ...IDS.map((id) => `${id} sent`));
  });

  test('also leaves those that arrived between CONNECT and SUBSCRIBE', async () => {
    const begin = spyOn(CommandPause.prototype, 'begin');
    const { device, count } = await answerEarly(true);
    await roundTrip(device);
    expect(payloadsOf(device)).toHaveLength(count);
    expect(begin).toHaveBeenCalledOnce();
  });

  test('sends the rest to a device that stays silent', async () => {
    const { fleet, device } = await answerEarly();
    fleet.clock.skip(2 * LEAVE_MS);
    await expect.poll(() => payloadsOf(device), POLL).toEqual(IDS);
  });

  test('keeps the rest while a slow link still carries the earlier ones', async () => {
    const { fleet, device, count } = await answerEarly();
    const isAdvancing = spyOn(DownloadWatch.prototype, 'isAdvancing').mockReturnValueOnce(true);
    fleet.clock.skip(2 * LEAVE_MS);
    expect(isAdvancing).toHaveBeenCalledOnce();
    await roundTrip(device);
    expect(payloadsOf(device)).toHaveLength(count);
    fleet.clock.skip(2 * LEAVE_MS);
    await expect.poll(() => payloadsOf(device), POLL).toEqual(IDS);
  });

  test('sends more before the next PINGRESP', async () => {
    const { device, count } = await answerEarly();
    device.send(PING);
    await device.until(() => device.received.filter(({ cmd }) => cmd === 'pingresp').length === 2);
    expect(payloadsOf(device).length).toBeGreaterThan(count);
  });
});

test('a device that has all its commands gets live ones after its PINGRESP without a pause', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('pump');
  await fleet.command('pump', 'waited');
  const begin = spyOn(CommandPause.prototype, 'begin');
  const device = await wake(fleet, 'pump', 0);
  device.send(PING);
  await expectCommands(device, 'waited');
  await device.expect('pingresp');
  await fleet.command('pump', 'live');
  await expectCommands(device, 'live');
  expect(begin).not.toHaveBeenCalled();
});

test('a keep-alive PINGREQ among live commands pauses none of them', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('pump');
  const device = await wake(fleet, 'pump', 0);
  const begin = spyOn(CommandPause.prototype, 'begin');
  const writes = stall(DurableSession.prototype, 'whenStored');
  await fleet.command('pump', 'live');
  await writes.reached();
  device.send(PING);
  await roundTrip(device);
  fleet.clock.skip(QUEUE_WAIT_MS_MAX);
  await device.until(() => device.received.at(-1)!.cmd === 'pingresp');
  writes.release();
  await expect.poll(() => payloadsOf(device), POLL).toEqual(['live']);
  expect(begin).not.toHaveBeenCalled();
});

test('a SUBSCRIBE behind the first PINGREQ of a resumed session does not delay the PINGRESP', async () => {
  const fleet = await startFleet(newDirectory(), KEY);
  await fleet.add('pump');
  const first = await fleet.logIn('pump');
  await subscribe(first, 'commands/pump/#');
  await fleet.leave(first, 'pump');
  await fleet.command('pump', 'on');
  const reads = stall(QueueReader.prototype, 'pass');
  const waits = spyOn(CatchUp.prototype, 'awaitPoint');
  const device = await fleet.logIn('pump');
  device.send(PING, {
    cmd: 'subscribe',
    messageId: 1,
    subscriptions: [{ topic: 'commands/pump/#', qos: 1 }],
  });
  await expect.poll(() => waits.mock.calls.length, POLL).toBe(2);
  reads.release();
  // Otherwise only the deadline ends the wait of the PINGRESP.
  await expect.poll(() => waits.mock.settledResults[0]?.type, POLL).toBe('fulfilled');
  await expectCommands(device, 'on');
  await device.expect('pingresp');
});

describe('a persistent sleeper that only pings', () => {
  test.each([
    ['pump', KEY, 0],
    ['pump', KEY, 1],
    ['pump', KEY, 2],
    ['pump', '', 1],
    ['backend', '', 1],
  ] as const)('%s with "%s" gets a message at QoS %i first, after a restart', async (name, key, qos) => {
    const before = await startFleet(newDirectory(), key);
    await before.add('pump');
    const first = await before.logIn(name);
    await subscribe(first, { topic: name === 'pump' ? 'commands/pump/#' : 'receipts/#', qos });
    await before.leave(first, name);
    await before.command('pump', 'on', undefined, 2);
    if (name !== 'pump') {
      await before.polylog('devices cancel pump');
      await before.expectReceipts('pump', 'on cancelled');
    }
    const fleet = await startFleet(crashImageOf(before), key);
    const reads = stall(QueueReader.prototype, 'pass');
    const device = await rawMqtt(fleet.port('mqtt'), 4);
    device.send(connectPacket(4, loginOf(name)), PING, PING, { cmd: 'pubrel', messageId: 1 });
    await device.expect('connack');
    await device.expect('pubcomp');
    reads.release();
    await device.expect('publish');
    await device.expect('pingresp');
    await device.expect('pingresp');
  });

  test('is answered within half its Keep Alive if its queue cannot be read', async () => {
    const fleet = await startFleet(newDirectory(), KEY);
    await fleet.add('pump');
    const first = await fleet.logIn('pump');
    await subscribe(first, 'commands/pump/#');
    await fleet.leave(first, 'pump');
    await fleet.command('pump', 'on');
    const reads = stall(QueueReader.prototype, 'pass');
    const timers = spyOn(fleet.clock, 'setTimer');
    const device = await fleet.logIn('pump', { keepalive: 3 });
    device.send(PING);
    await expect.poll(() => timers.mock.calls.map(([delayMs]) => delayMs), POLL).toContain(1500);
    fleet.clock.skip(1500);
    await device.expect('pingresp');
    reads.release();
    await expectCommands(device, 'on');
  });
});

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  let fleet: Fleet;
  let stop: () => Promise<unknown>;
  beforeAll(async () => {
    if (nodeCount === 1) {
      const hub = await startSecureHub(tomlOf(KEY));
      [fleet, stop] = [new Fleet(() => [hub.broker]), hub.stop];
    } else {
      const cluster = await startCluster({ toml: `anonymous = true\n${tomlOf(KEY)}` });
      [fleet, stop] = [new Fleet(() => cluster.nodes.map(({ broker }) => broker)), () => cluster.stop()];
    }
  });
  afterAll(() => stop());

  test('a persistent sleeper that only pings gets each command in its next wake-up', async () => {
    await fleet.add('pinger');
    const first = await fleet.logIn('pinger');
    await subscribe(first, { topic: 'commands/pinger/#', qos: 0 });
    await fleet.leave(first, 'pinger');
    for (const id of range(10)) {
      await fleet.command('pinger', id);
      const device = await fleet.logIn('pinger');
      device.send(PING);
      await expectCommands(device, id);
      await device.expect('pingresp');
      await fleet.leave(device, 'pinger');
    }
  });

  test.each([4, 5] as const)(
    'the receipt names an MQTT %i device with an empty client ID',
    async (version) => {
      const name = `nameless-${version}`;
      await fleet.add(name);
      const device = await fleet.logIn(name, { ...CLEAN, clientId: '' }, version);
      await subscribe(device, `commands/${name}/#`);
      const sending = fleet.polylog(`devices send ${name} on --id on --wait 15s`);
      await expectCommands(device, 'on');
      expect(await sending).toContain(`${name}: acknowledged`);
      await fleet.expectReceipts(name, 'on acknowledged');
    },
  );

  test('a device that is removed while it is connected has the removal as the reason', async () => {
    await fleet.add('evicted');
    const device = await fleet.logIn('evicted', { ...CLEAN, properties: { receiveMaximum: 1 } }, 5);
    await subscribe(device, 'commands/evicted/#');
    for (const id of ['sent', 'queued']) await fleet.command('evicted', id);
    await device.expect('publish');
    await fleet.remove('evicted');
    await fleet.expectReceipts('evicted', 'sent session-deleted', 'queued session-deleted');
  });

  test('a retained command precedes the PINGRESP in each wake-up', async () => {
    await fleet.add('configured');
    await publish(await fleet.logIn('admin', CLEAN), 'commands/configured/interval', {
      payload: '60',
      retain: true,
    });
    for (let round = 0; round < 3; round++) {
      const device = await fleet.logIn('configured', CLEAN);
      const subscriptions = [{ topic: 'commands/configured/#', qos: 0 as const }];
      device.send({ cmd: 'subscribe', messageId: 1, subscriptions }, PING);
      await device.expect('suback');
      await expectCommands(device, '60');
      await device.expect('pingresp');
      await fleet.leave(device, 'configured');
    }
  });

  test('the receipt of another user with an empty client ID names the assigned ID', async () => {
    const watcher = await fleet.logIn('admin', { ...CLEAN, clientId: '' }, 5);
    await subscribe(watcher, 'commands/watched');
    await fleet.command('watched', 'on');
    await expectCommands(watcher, 'on');
    await fleet.expectReceipts(watcher.connack.properties!.assignedClientIdentifier!, 'on acknowledged');
  });

  test.each([
    ['disconnect', 0],
    ['disconnect', 2],
    ['close', 0],
  ] as const)('commands wait after a %s behind throttled readings, at QoS %i', async (ending, qos) => {
    const name = `busy-${ending}-${qos}`;
    await fleet.add(name);
    await fleet.polylog(`quotas set ${name} --producer-message-rate 1`);
    await fleet.settle();
    const claims = spyOn(CommandQueue.prototype, 'claim');
    const device = await wake(fleet, name, qos);
    const queue = claims.mock.contexts[0];
    const offers = spyOn(queue, 'offer');
    // A device's budget holds ten minutes of its rate.
    const readings = range(700).map(() => publishPacket(`readings/${name}`, { qos: 0 }));
    device.socket.allowHalfOpen = true;
    if (ending === 'disconnect') device.send(...readings, { cmd: 'disconnect' });
    else {
      device.send(...readings);
      device.socket.end();
    }
    await expect.poll(() => queue.pause?.hasLeft, POLL).toBe(true);
    await fleet.command(name, 'on', undefined, 2);
    await expect.poll(() => offers.mock.calls.length, POLL).toBeGreaterThan(0);
    await fleet.polylog(`quotas set ${name} --producer-message-rate 1000`);
    expect(await device.end()).toEqual([]);
    await expectCommands(await wake(fleet, name, 1), 'on');
    await fleet.expectReceipts(name, 'on acknowledged');
  });

  test.each([
    ['clean', 0],
    ['persistent', 0],
    ['persistent', 1],
  ] as const)(
    'the commands of a removed %s device at QoS %i have the removal as their reason',
    async (kind, qos) => {
      const name = `removed-${kind}-${qos}`;
      await fleet.add(name);
      const device = await fleet.logIn(name, { clean: kind === 'clean' });
      await subscribe(device, { topic: `commands/${name}/#`, qos });
      await fleet.leave(device, name);
      await fleet.command(name, 'a');
      await fleet.command(`${name}/x`, 'b');
      await fleet.remove(name);
      await fleet.expectReceipts(name, 'a session-deleted', 'b session-deleted');
    },
  );
});
