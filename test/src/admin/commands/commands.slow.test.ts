// Sending commands and asking for their outcomes, over HTTP and with the CLI, on one node.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { appendEvent } from '../../../../protocols/mqtt/sessions/events/event-record.ts';
import { newCommandId } from '../../../../src/admin/commands/command-id.ts';
import { ConcurrencyLimit } from '../../../../src/admin/http/request-limits.ts';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { startHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { captureCommand } from '../../cli/run-command.ts';
import {
  addDevices,
  allow,
  call,
  connectDevice,
  FLEET_SETTINGS,
  FLEET_TOML,
  PASSWORD,
  send,
  storedIds,
  take,
} from './fleet-fixture.ts';

const directory = temporaryDirectory();
const clock = new SkippingClock();
const node = await startHub(directory.path, FLEET_TOML, { clock }, FLEET_SETTINGS);
const { hub } = node.broker;
afterAll(async () => {
  await node.stop();
  directory.remove();
});

const WAIT = { waitMs: 20_000 };
const lookUp = (path: string, name = 'backend') => call(node, name, `commands/${path}`);
const polylog = (command: string, input: string | Buffer = '') =>
  captureCommand(`devices ${command}`, input, {
    environment: { POLYLOG_ADMIN: node.adminUrl, POLYLOG_USER: 'backend', POLYLOG_PASSWORD: PASSWORD },
    workingDirectory: directory.path,
  });

async function online(name: string, ...groups: string[]) {
  await addDevices(node, name);
  for (const group of groups) await allow(node, name, 'read', `commands/${group}/#`);
  return connectDevice(node, name, ...groups);
}

async function addPartitions(topic: string, count: number): Promise<void> {
  await call(node, 'admin', `topics/${topic}/partitions`, { count });
  expect(hub.topics.get(topic)!.partitions).toHaveLength(count);
}

/** Appends commands to other devices, or their receipts, in batches of 100. */
async function fill(topicName: string, count: number): Promise<void> {
  const topic = hub.topics.get(topicName)!;
  const json = JSON.stringify({ padding: 'x'.repeat(200) });
  for (let start = 0; start < count; start += 100)
    await Promise.all(
      Array.from({ length: 100 }, (_, index) =>
        appendEvent(hub, { topic }, { clientId: `other-${index}`, key: `id-${start + index}`, json }),
      ),
    );
}

async function bytesReadBy(work: () => Promise<unknown>): Promise<number> {
  const partitions = ['commands', 'receipts'].flatMap((name) => hub.topics.get(name)!.partitions);
  let bytes = 0;
  const spies = partitions.map((partition) => {
    const read = partition.read.bind(partition);
    return vi.spyOn(partition, 'read').mockImplementation(async (options) => {
      const range = await read(options);
      bytes += range.end - range.start;
      return range;
    });
  });
  await work();
  for (const spy of spies) spy.mockRestore();
  return bytes;
}

describe('polylog devices send', () => {
  it('prints the receipt, and exits with 0', async () => {
    const pump = await online('pump-7');
    const result = polylog('send pump-7 stop --id c-1 --wait 20s');
    expect(await take(pump)).toMatchObject({
      topic: 'commands/pump-7',
      payload: Buffer.from('stop'),
      qos: 1,
      properties: { userProperties: { 'polylog.receipt': 'c-1' } },
    });
    expect(await result).toMatchObject({
      exitCode: 0,
      out: 'Command c-1 to commands/pump-7 is stored.\npump-7: acknowledged\n',
      err: '',
    });
  });

  it('takes a subtopic, an expiry, and bytes from a file or standard input', async () => {
    const gateway = await online('gateway');
    const payload = Buffer.from([0, 0xff, 10]);
    writeFileSync(join(directory.path, 'payload'), payload);
    for (const [options, input] of [
      ['gateway --subtopic a/b --file payload', ''],
      ['gateway/a --subtopic b --file -', payload],
      ['gateway/a/b', payload],
    ]) {
      const result = polylog(`send ${options} --expiry 5m --wait 20s --json`, input);
      const message = await take(gateway);
      expect(message).toMatchObject({ topic: 'commands/gateway/a/b', payload });
      expect(message.properties.messageExpiryInterval).toBeGreaterThan(240);
      const { timestampMs, expiresAtMs, state } = JSON.parse((await result).out);
      expect([state, expiresAtMs - timestampMs]).toEqual(['delivered', 300_000]);
    }
  });

  it.each([
    ['send pump-7', 2, 'Give the payload'],
    ['send pump-7 stop --file payload', 2, 'not both'],
    ['send pump-7 --file absent', 1, 'cannot be read'],
    ['send pump-7 stop --wait 30', 2, 'such as 30s'],
    ['send pump-7 stop --expiry 0s', 2, 'at least 1s'],
    ['send pupm-7 stop', 1, 'no device is named "pupm-7" (did you mean "pump-7"?)\n'],
    ['send @al stop', 1, 'did you mean "@all"?'],
    ['receipts absent', 1, 'has the ID "absent"'],
  ])('refuses %s', async (command, exitCode, message) => {
    expect(await polylog(command)).toMatchObject({
      exitCode,
      out: '',
      err: expect.stringContaining(message),
    });
    expect(await storedIds(node, 'commands/pump-7')).toEqual(['c-1']);
  });

  it('exits with 5 while the command waits, and with 4 once it is dropped', async () => {
    await addDevices(node, 'sleeper');
    const { exitCode, out } = await polylog('send sleeper stop --wait 50ms');
    expect([exitCode, out]).toEqual([5, expect.stringContaining('sleeper: waiting')]);
    const [, id] = /To ask again: polylog devices receipts (\S+) --to sleeper\n/.exec(out)!;
    const later = polylog(`receipts ${id} --wait 20s`);
    await call(node, 'admin', 'mqtt/devices/sleeper/messages:cancel', {});
    expect(await later).toMatchObject({
      exitCode: 4,
      out: expect.stringContaining('sleeper: dropped (cancelled)'),
    });
  });

  it('reports a command that has expired while its device is offline', async () => {
    await addDevices(node, 'absent');
    expect((await polylog('send absent stop --id e-1 --expiry 30s --wait 0')).exitCode).toBe(5);
    clock.skip(30_000);
    expect(await polylog('receipts e-1')).toMatchObject({
      exitCode: 4,
      out: expect.stringContaining('(expired)'),
    });
  });

  it("counts a group's expired command as dropped, except for a device that may still acknowledge it", async () => {
    const slow = await online('x-slow', '@expiring');
    await addDevices(node, 'x-absent');
    await allow(node, 'x-absent', 'read', 'commands/@expiring/#');
    const { id } = await send(node, '@expiring', { expirySeconds: 30 });
    const { messageId } = await slow.expect('publish');
    expect(await lookUp(id)).toMatchObject({ counts: { waiting: 2 } });
    clock.skip(30_000);
    expect(await lookUp(id)).toMatchObject({
      missing: [
        { clientId: 'x-absent', outcome: 'dropped', reason: 'expired' },
        { clientId: 'x-slow', outcome: 'waiting' },
      ],
    });
    slow.send({ cmd: 'puback', messageId });
    await expect
      .poll(() => lookUp(id))
      .toMatchObject({ state: 'dropped', counts: { acknowledged: 1, dropped: 1 } });
  });

  it('refuses a removed device, and a client ID that was only refused', async () => {
    await call(node, 'admin', 'device-logins:remove', { devices: [{ name: 'absent' }] });
    expect((await polylog('send absent stop')).err).toBe('device "absent" was removed\n');
    await expect(connectDevice(node, 'stranger')).rejects.toThrow();
    expect((await polylog('send stranger stop')).err).toContain('no device is named');
  });

  it("counts a group's outcomes, and lists the members that lack the command", async () => {
    const [good, bad, slow] = [
      await online('n-1', '@north'),
      await online('n-2', '@north'),
      await online('n-3', '@north'),
    ];
    expect((await polylog('send @north drain --id drain-1 --wait 0')).exitCode).toBe(5);
    await take(good);
    await take(bad, 0x80);
    await expect.poll(() => lookUp('drain-1')).toMatchObject({ counts: { acknowledged: 1, refused: 1 } });
    const { exitCode, out } = await polylog('receipts drain-1 --missing');
    expect(exitCode).toBe(5);
    expect(out).toMatch(
      /Acknowledged: 1. Refused: 1. Dropped: 0. Waiting: 1.\nDEVICE .*\nn-2 +refused .*\nn-3 +waiting/,
    );
    const later = polylog('receipts drain-1 --to @north --wait 20s');
    await take(slow);
    expect(await later).toMatchObject({ exitCode: 4, out: expect.stringContaining('Acknowledged: 2.') });
  });
});

describe('receipts', () => {
  it('ignores another subscriber, and an earlier command with the same ID', async () => {
    const device = await online('quiet');
    // Only an added device causes receipts for another.
    const logger = await online('logger', 'quiet');
    const receipts = hub.topics.get('receipts')!.partitions[hub.partitionFor(Buffer.from('again'), 2)]!;
    const earlier = receipts.highWatermark;
    const first = send(node, 'quiet', { id: 'again', ...WAIT });
    await Promise.all([take(device), take(logger)]);
    expect(await first).toMatchObject({ state: 'delivered', receipt: { clientId: 'quiet' } });
    clock.skip(601_000);
    expect(await send(node, 'quiet', { id: 'again' })).toMatchObject({ duplicate: false });
    await take(logger);
    await expect.poll(() => receipts.highWatermark).toBe(earlier + 3);
    logger.send({ cmd: 'disconnect', properties: { sessionExpiryInterval: 0 } });
    expect(await lookUp('again')).toMatchObject({ state: 'waiting', receipt: null, partial: false });
  });

  it("counts a group's members by the current rules", async () => {
    await addDevices(node, 'w-1', 'w-2');
    for (const [index, name] of ['w-1', 'w-2'].entries()) {
      await allow(node, name, 'read', 'commands/@west/#');
      expect(await send(node, '@west')).toMatchObject({ counts: { waiting: index + 1 } });
    }
  });

  it('counts for @all only the devices that existed', async () => {
    const { counts, id } = await send(node, '@all', { subtopic: 'update' });
    expect(counts.waiting).toBe(hub.users.devices.added.size);
    clock.skip(5);
    await addDevices(node, 'newcomer');
    const { missing, ...later } = await lookUp(`${id}?missingMax=2`);
    expect([later.counts, missing.length]).toEqual([counts, 2]);
  });

  it('finds a command of a Kafka producer, and receipts from before partitions were added', async () => {
    const device = await online('kafka-fed');
    const id = ['k-1', 'k-2', 'k-3'].find(
      (key) => hub.partitionFor(Buffer.from(key), 2) !== hub.partitionFor(Buffer.from(key), 5),
    );
    const record = {
      key: 'commands/kafka-fed',
      value: 'x',
      headers: [{ name: 'polylog.receipt', value: id }],
    };
    expect(await call(node, 'backend', 'topics/commands/records', record)).toMatchObject({ status: 200 });
    await take(device);
    expect(await lookUp(`${id}?waitMs=20000`)).toMatchObject({ to: 'kafka-fed', state: 'delivered' });
    await addPartitions('receipts', 5);
    expect(await lookUp(id)).toMatchObject({ state: 'delivered' });
  });
});

describe('a command of a producer with a wrong clock', () => {
  it.each([-1_800_000, 1_800_000])(
    'has its receipts and recipients at an error of %i ms',
    async (errorMs) => {
      const [name, group] = [`clock${errorMs}`, `@clock${errorMs}`];
      const device = await online(name, group);
      const headers = [{ name: 'polylog.receipt', value: name }];
      const record = {
        key: `commands/${group}`,
        value: 'x',
        timestampMs: Math.floor(clock.now()) + errorMs,
        headers,
      };
      expect(await call(node, 'backend', 'topics/commands/records', record)).toMatchObject({ status: 200 });
      await take(device);
      expect(await lookUp(`${name}?waitMs=20000`)).toMatchObject({ counts: { acknowledged: 1 } });
      await fill('receipts', 2000);
      expect(await lookUp(name)).toMatchObject({ counts: { acknowledged: 1 } });
    },
  );
});

describe('a retry', () => {
  it('sends nothing for ten minutes, also at the same time and after partitions were added', async () => {
    await addDevices(node, 'once', 'twin');
    const results = await Promise.all(Array.from({ length: 8 }, () => send(node, 'once', { id: 'r-1' })));
    expect(results.filter(({ duplicate }) => duplicate === false)).toHaveLength(1);
    for (const result of results) expect(result).toEqual({ ...results[0], duplicate: result.duplicate });
    const key = Buffer.from('commands/once');
    await addPartitions(
      'commands',
      [4, 5, 6, 7].find((count) => hub.partitionFor(key, count) !== results[0].partition),
    );
    clock.skip(540_000);
    expect(await send(node, 'once', { id: 'r-1' })).toMatchObject({ duplicate: true });
    expect(await send(node, 'once', { id: 'r-1', payload: 'start' })).toMatchObject({ status: 409 });
    expect(await send(node, 'twin', { id: 'r-1' })).toMatchObject({ duplicate: false });
    expect(await storedIds(node, 'commands/once')).toEqual(['r-1']);
    clock.skip(60_000);
    expect(await send(node, 'once', { id: 'r-1' })).toMatchObject({ duplicate: false });
    expect(await lookUp('r-1?to=twin')).toMatchObject({ to: 'twin' });
  });
});

describe('access', () => {
  it('needs the right to write the topic, and reveals nothing about other devices', async () => {
    await addDevices(node, 'mine-1', 'mine-2');
    await allow(node, 'app', 'write', 'commands/mine-1/#');
    expect(await send(node, 'mine-1', { id: 'a-1' }, 'app')).toMatchObject({ status: 200 });
    await send(node, 'mine-2', { id: 'a-2' });
    for (const [to, name] of [
      ['mine-2', 'app'],
      ['mine-3', 'app'],
      ['@all', 'app'],
      ['mine-1', 'viewer'],
      ['mine-1', 'mine-1'],
    ])
      expect(await send(node, to, {}, name), `${name} to ${to}`).toMatchObject({ status: 403 });
    const statuses = async (id: string) =>
      Promise.all(
        ['app', 'backend', 'viewer', 'mine-2'].map(async (name) => (await lookUp(id, name)).status),
      );
    expect([await statuses('a-1'), await statuses('a-2')]).toEqual([
      [200, 200, 200, 404],
      [404, 200, 200, 404],
    ]);
    await allow(node, 'app', 'write', 'commands/mine-22/#');
    expect((await send(node, 'mine-22', {}, 'app')).error.hint ?? '').not.toContain('mine-2"');
  });

  it("keeps each user's IDs apart, also for one device", async () => {
    await addDevices(node, 'shared');
    await allow(node, 'app', 'write', 'commands/shared/#');
    const first = await send(node, 'shared', { id: 'same' });
    expect(await lookUp('same', 'app')).toMatchObject({ status: 404 });
    await fill('commands', 1000);
    const second = await send(node, 'shared', { id: 'same' }, 'app');
    expect(second).toMatchObject({ duplicate: false });
    await send(node, 'shared', { id: 'guess', payload: 'secret' });
    expect(await send(node, 'shared', { id: 'guess' }, 'app')).toMatchObject({ duplicate: false });
    const record = {
      key: 'commands/shared',
      value: 'x',
      headers: [{ name: 'polylog.receipt', value: 'same' }],
    };
    for (const [name, { offset }] of Object.entries({ backend: first, app: second }))
      expect(await lookUp('same', name), name).toMatchObject({ offset });
    expect(await call(node, 'admin', 'topics/commands/records', record)).toMatchObject({ status: 200 });
    for (const [name, { offset }] of Object.entries({ backend: first, app: second }))
      expect(await send(node, 'shared', { id: 'same' }, name), name).toMatchObject({
        offset,
        duplicate: true,
      });
  });

  it('withholds the outcome from a caller who was deleted during the wait', async () => {
    const device = await online('watched');
    await call(node, 'admin', 'users', { name: 'leaver', password: PASSWORD });
    await allow(node, 'leaver', 'write', 'commands/watched');
    const waiting = send(node, 'watched', WAIT, 'leaver');
    const { messageId } = await device.expect('publish');
    const headers = { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` };
    await fetch(`${node.adminUrl}/api/v1/users/leaver`, { method: 'DELETE', headers });
    device.send({ cmd: 'puback', messageId });
    expect([401, 403]).toContain((await waiting).status);
  });

  it('applies the producer quota', async () => {
    await call(node, 'admin', 'users', { name: 'limited', password: PASSWORD });
    await allow(node, 'limited', 'write', 'commands/#');
    const quota = await captureCommand('quotas set limited --producer-byte-rate 1KiB', '', {
      environment: { POLYLOG_ADMIN: node.adminUrl, POLYLOG_USER: 'admin', POLYLOG_PASSWORD: PASSWORD },
    });
    expect(quota.err).toBe('');
    expect(await send(node, 'mine-1', { payload: 'x'.repeat(100_000) }, 'limited')).toMatchObject({
      status: 200,
    });
    expect(await send(node, 'mine-1', {}, 'limited')).toMatchObject({ error: { code: 'quota_exceeded' } });
  });

  it("bounds each user's waiting requests, and frees those of a closed connection", async () => {
    const { id } = await send(node, '@all');
    const acquire = vi.spyOn(ConcurrencyLimit.prototype, 'acquire');
    onTestFinished(() => acquire.mockRestore());
    const abort = new AbortController();
    const waiting = Array.from({ length: 8 }, () =>
      call(node, 'backend', `commands/${id}?waitMs=60000`, undefined, abort.signal).catch(() => 'aborted'),
    );
    await expect.poll(() => acquire.mock.calls.length).toBe(16);
    expect(await send(node, '@all', { id: 'ninth' })).toMatchObject({ error: { code: 'too_many_requests' } });
    expect(await storedIds(node, 'commands/@all')).toEqual([id]);
    expect(await send(node, 'mine-1')).toMatchObject({ status: 200 });
    expect(await lookUp(id, 'viewer')).toMatchObject({ status: 200 });
    abort.abort();
    expect(await Promise.all(waiting)).toEqual(Array(8).fill('aborted'));
    await expect.poll(() => lookUp(id)).toMatchObject({ status: 200 });
  });
});

describe('among much unrelated traffic', () => {
  it('a lookup and a retry read only a small part of the topics', async () => {
    const member = await online('s-1', '@south');
    await online('s-2', '@south');
    await Promise.all([fill('commands', 8000), fill('receipts', 8000)]);
    clock.skip(120_000);
    const id = newCommandId(clock.now());
    await send(node, '@south', { id });
    await send(node, 's-2', { id: 'own' });
    await Promise.all([fill('commands', 8000), fill('receipts', 8000)]);
    await take(member);
    await expect
      .poll(() => lookUp(id))
      .toMatchObject({ counts: { acknowledged: 1, waiting: 1 }, partial: false });
    const total = ['commands', 'receipts']
      .flatMap((name) => hub.topics.get(name)!.partitions)
      .reduce((sum, { byteSize }) => sum + byteSize, 0);
    await hub.topicIndex.caughtUp();
    await expect.poll(() => node.broker.messaging!.lastValues.refresh()).toBeUndefined();
    const requests = [() => lookUp(id), () => lookUp('own?to=s-2'), () => send(node, 's-2', { id: 'own' })];
    for (const request of requests) {
      // The first request may have to build the topic index.
      expect(await request()).toMatchObject({ state: 'waiting', partial: false });
      expect(await bytesReadBy(request)).toBeLessThan(total / 5);
    }
  });

  it('says that the count is partial once receipts are deleted', async () => {
    const device = await online('forgotten');
    const sent = send(node, 'forgotten', { id: 'old', ...WAIT });
    await take(device);
    await sent;
    clock.skip(601_000);
    for (const partition of hub.topics.get('receipts')!.partitions)
      await partition.deleteRecords(partition.highWatermark);
    expect(await polylog('receipts old')).toMatchObject({
      exitCode: 5,
      err: expect.stringContaining('were deleted'),
    });
  });
});
