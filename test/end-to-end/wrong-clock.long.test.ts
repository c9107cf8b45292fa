// Everything that expires, on a whole hub whose system clock is wrong and later corrected.

import { Readable } from 'node:stream';
import { expect, it, onTestFinished } from 'vitest';
import { restoreBackup } from '../../src/backup/restore.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { eventually } from '../helpers/wait.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { delayRecords, valuesOf } from '../src/features/delayed/fixture.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const IN_2099 = 73 * 365 * DAY;
const WEEK_SECONDS = 7 * 86_400;
const TOML = `
[topics]
state_partitions = 1
partitions = 1
[storage]
scrub_interval = "0s"
check_interval = "100ms"
[mqtt]
delayed_publish = true
queue_age_max = "7d"
`;
/** Each of these lasts a week. */
const ALL = ['record', 'session', 'retained', 'delay', 'offset', 'transactional ID'];
const without = (...names: string[]) => ALL.filter((name) => !names.includes(name));

class Gateway {
  readonly clock = new SkippingClock();
  hub!: TestHub;
  directory = newDirectory();

  get trueMs(): number {
    return this.clock.now() - this.clock.skewMs;
  }

  setError(errorMs: number | 'unset'): void {
    this.clock.skewMs = errorMs === 'unset' ? 5000 - this.trueMs : errorMs;
  }

  async boot(errorMs: number | 'unset', downtimeMs = 0): Promise<this> {
    await this.hub?.stop();
    this.clock.skip(downtimeMs);
    this.setError(errorMs);
    const hub = await startHub(this.directory, TOML, { clock: this.clock });
    onTestFinished(() => hub.stop());
    this.hub = hub;
    return this;
  }

  async api(path: string, body?: object) {
    const init = body && {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    };
    const response = await fetch(`${this.hub.adminUrl}/api/v1/${path}`, init);
    expect(response.ok, await response.clone().text()).toBe(true);
    return response.json();
  }

  command(line: string) {
    return captureCommand(`${line} --admin ${this.hub.adminUrl}`, '', {});
  }

  async write(name: string): Promise<void> {
    const { mqttPort, kafkaPort, broker } = this.hub;
    await this.api('topics', { topic: name });
    await this.api(`topics/${name}/records`, { value: name });
    const device = await this.#resume(name);
    await subscribe(device, `queued/${name}`);
    device.send({ cmd: 'disconnect' });
    await device.end();
    const sender = await connect(mqttPort);
    const properties = { messageExpiryInterval: WEEK_SECONDS };
    await publish(sender, `queued/${name}`, { payload: name, properties });
    await publish(sender, `retained/${name}`, { retain: true, properties });
    expect(await publish(sender, `$delayed/${WEEK_SECONDS}/due/${name}`)).toBeLessThan(0x80);
    sender.socket.destroy();
    expect(
      await broker.groups.commitOffsets(name, [{ topic: name, partition: 0, offset: 0 }]),
    ).toBeUndefined();
    const producer = kafkajsOn(kafkaPort).producer({ transactionalId: name });
    await producer.connect();
    await producer.transaction();
    await producer.disconnect();
  }

  async remaining(name: string): Promise<string[]> {
    const { broker, adminUrl } = this.hub;
    const has = async (path: string, text: string) =>
      (await (await fetch(`${adminUrl}/api/v1/${path}`)).text()).includes(text);
    const found = [
      broker.hub.topics.partition(name, 0)!.logStartOffset === 0,
      await has('mqtt/sessions', `"${name}"`),
      await has('mqtt/retained?filter=%23', `retained/${name}`),
      await has('delayed/messages', `due/${name}`),
      (broker.groups.offsets(name)?.length ?? 0) > 0,
      broker.transactions.get(name) !== undefined,
    ];
    return ALL.filter((_, index) => found[index]);
  }

  /** Lets time pass, and waits until a later retention cycle has deleted a record of a new topic. */
  async run(durationMs: number): Promise<void> {
    // The hub notices a step when it reads its clock.
    this.hub.broker.hub.clock.now();
    this.clock.skip(durationMs);
    const name = `canary-${this.hub.broker.hub.topics.list().length}`;
    await this.api('topics', { topic: name, config: { 'retention.ms': '1' } });
    await this.api(`topics/${name}/records`, { value: 'x' });
    await eventually(() => expect(this.hub.broker.hub.topics.partition(name, 0)!.logStartOffset).toBe(1));
  }

  async expectQueued(name: string): Promise<void> {
    const device = await this.#resume(name);
    expect(device.connack.sessionPresent).toBe(true);
    expect(String((await device.expect('publish')).payload)).toBe(name);
    device.send({ cmd: 'disconnect' });
    await device.end();
  }

  /** Time passes in steps, because a periodic check that is still running misses a step. */
  async expectGone(name: string): Promise<void> {
    const afterStep = () => {
      this.clock.skip(20 * MINUTE);
      return this.remaining(name);
    };
    await expect.poll(afterStep).toEqual([]);
  }

  async problems(): Promise<string[]> {
    const { items } = await this.api('problems');
    return items.filter(({ kind }) => kind === 'clock-not-trusted').map(({ message }) => message);
  }

  #resume(clientId: string) {
    return connect(this.hub.mqttPort, {
      clientId,
      clean: false,
      properties: { sessionExpiryInterval: WEEK_SECONDS },
    });
  }
}

function newDirectory(): string {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  return directory.path;
}

it.each([
  ['boots in 1970', 'boot', 'unset'],
  ['boots in 2099', 'boot', IN_2099],
  ['falls back to 1970', 'jump', 'unset'],
  ['jumps to 2099', 'jump', IN_2099],
] as const)('deletes nothing early when the clock %s and is then set', async (_, when, error) => {
  const gateway = await new Gateway().boot(0);
  await gateway.write('before');
  if (when === 'boot') await gateway.boot(error, HOUR);
  else gateway.setError(error);
  await gateway.write('meanwhile');
  await gateway.run(2 * HOUR);
  expect(await gateway.problems()).toEqual([expect.stringMatching(/the system clock shows (1970|2099|21)/)]);
  gateway.setError(0);
  await gateway.run(6 * DAY);
  expect(await gateway.problems()).toEqual([]);
  // Delays follow a clock that is ahead.
  expect(await gateway.remaining('before')).toEqual(error === 'unset' ? ALL : without('delay'));
  expect(await gateway.remaining('meanwhile')).toEqual(ALL);
  await gateway.run(DAY);
  for (const name of ['before', 'meanwhile']) await gateway.expectGone(name);
});

it('keeps what a first boot in 1970 wrote, through the correction, a restart and a restore', async () => {
  const gateway = await new Gateway().boot('unset');
  await gateway.write('first');
  gateway.setError(0);
  expect(await gateway.problems()).toEqual([]);
  await gateway.boot(0);
  const backup = await fetch(`${gateway.hub.adminUrl}/api/v1/backup`, { method: 'POST' });
  gateway.directory = newDirectory();
  await restoreBackup(Readable.fromWeb(backup.body!), `${gateway.directory}/data`, {
    onCorruptLog: expect.unreachable,
  });
  await gateway.boot(0, 3 * DAY);
  expect(await gateway.problems()).toEqual([expect.stringContaining('ends in 60 min')]);
  await gateway.run(3 * DAY);
  expect(await gateway.problems()).toEqual([]);
  expect(await gateway.remaining('first')).toEqual(ALL);
  await gateway.expectQueued('first');
});

it('expires only the old data after months off and a boot in 1970, once an operator accepts the clock', async () => {
  const gateway = await new Gateway().boot(0);
  await gateway.write('before');
  await gateway.boot('unset', 120 * DAY);
  await gateway.write('meanwhile');
  expect(await gateway.command('clock accept')).toMatchObject({
    exitCode: 1,
    err: expect.stringMatching(/refused to accept the clock: .* has not been set/),
  });
  await gateway.api('topics/meanwhile/records', {
    value: 'from a client with the right time',
    timestampMs: gateway.trueMs,
  });
  gateway.setError(0);
  await gateway.run(30 * MINUTE);
  await expect.poll(() => gateway.remaining('before')).toEqual(without('retained', 'delay'));
  expect(await gateway.command('clock show')).toMatchObject({
    exitCode: 1,
    out: expect.stringContaining('ahead'),
  });
  expect((await gateway.command('status')).out).toContain('polylog clock accept');
  const metrics = await (await fetch(`${gateway.hub.adminUrl}/metrics`)).text();
  expect(metrics).toMatch(/^polylog_clock_trusted 0$/m);
  expect(Number(/^polylog_clock_offset_seconds (.*)$/m.exec(metrics)![1]) / 86_400).toBeCloseTo(120);

  expect(await gateway.command('clock accept')).toMatchObject({
    exitCode: 0,
    out: expect.stringContaining('trusted'),
  });
  await gateway.expectGone('before');
  expect(await gateway.remaining('meanwhile')).toEqual(ALL);
  await gateway.expectQueued('meanwhile');
});

it('sends wills and delayed records after a jump, but does not time out a transaction', async () => {
  const gateway = await new Gateway().boot(0);
  const { broker, kafkaPort, mqttPort } = gateway.hub;
  for (const name of ['jobs', 'orders']) await gateway.api('topics', { topic: name });
  const producer = kafkajsOn(kafkaPort).producer({
    transactionalId: 'open',
    transactionTimeout: 10 * MINUTE,
  });
  await producer.connect();
  onTestFinished(() => producer.disconnect());
  const transaction = await producer.transaction();
  await transaction.send({ topic: 'orders', messages: [{ value: 'paid' }] });
  const watcher = await connect(mqttPort);
  await subscribe(watcher, 'lost');
  const will = { topic: 'lost', payload: 'will', properties: { willDelayInterval: 1800 } };
  const device = await connect(mqttPort, { will, properties: { sessionExpiryInterval: WEEK_SECONDS } });
  device.send({ cmd: 'disconnect', reasonCode: 4 });
  await device.end();
  await delayRecords(broker.hub, 'jobs', gateway.trueMs + 30 * MINUTE, ['before']);

  gateway.setError(IN_2099);
  await gateway.run(6 * MINUTE);
  await eventually(async () => expect(await valuesOf(broker.hub, 'jobs')).toEqual(['before']));
  expect(String((await watcher.expect('publish')).payload)).toBe('will');
  await transaction.commit();
});

it("keeps a producer's due times after a clock that ran two hours fast is set back", async () => {
  const gateway = await new Gateway().boot(2 * HOUR);
  const { hub } = gateway.hub.broker;
  await gateway.api('topics', { topic: 'jobs' });
  gateway.setError(0);
  await delayRecords(hub, 'jobs', gateway.trueMs + 90 * MINUTE, ['later']);
  await delayRecords(hub, 'jobs', gateway.trueMs + 130 * MINUTE, ['last']);
  await delayRecords(hub, 'jobs', gateway.trueMs + 20 * MINUTE, ['soon']);
  gateway.clock.skip(21 * MINUTE);
  await eventually(async () => expect(await valuesOf(hub, 'jobs')).toContain('soon'));
  expect(await valuesOf(hub, 'jobs')).toEqual(['soon']);
  await gateway.api('clock:accept', {});
  gateway.clock.skip(110 * MINUTE);
  await eventually(async () => expect(await valuesOf(hub, 'jobs')).toEqual(['soon', 'later', 'last']));
});

it('delivers a record whose due time fell in a weekend off at once', async () => {
  const gateway = await new Gateway().boot(0);
  await gateway.api('topics', { topic: 'jobs' });
  const { hub } = (await gateway.boot(0, 3 * DAY)).hub.broker;
  await delayRecords(hub, 'jobs', gateway.trueMs - 2 * DAY, ['missed']);
  await delayRecords(hub, 'jobs', gateway.trueMs, ['now']);
  await eventually(async () => expect(await valuesOf(hub, 'jobs')).toEqual(['missed', 'now']));
});

it('deletes nothing for a clock that stays 30 days ahead, until an operator accepts it', async () => {
  const gateway = await new Gateway().boot(0);
  await gateway.write('before');
  await gateway.boot(0, HOUR);
  gateway.setError(30 * DAY);
  await gateway.run(20 * MINUTE);
  await gateway.run(2 * HOUR);
  await gateway.boot(30 * DAY);
  await gateway.run(DAY);
  expect(await gateway.problems()).toEqual([]);
  // Messages follow the clock, so the retained one is hidden.
  expect(await gateway.remaining('before')).toEqual(without('retained', 'delay'));
  expect(await gateway.command('clock show')).toMatchObject({
    exitCode: 0,
    out: expect.stringMatching(/Node 1 has skipped 3[01] days/),
  });
  const metrics = await (await fetch(`${gateway.hub.adminUrl}/metrics`)).text();
  expect(Number(/^polylog_clock_skipped_seconds (.*)$/m.exec(metrics)![1]) / 86_400).toBeCloseTo(30);
  expect((await gateway.command('clock accept')).out).not.toContain('skipped');
  await gateway.expectGone('before');
});

it('goes on deleting without an operator after a month off', async () => {
  const gateway = await new Gateway().boot(0);
  await gateway.write('before');
  await gateway.boot(0, 30 * DAY);
  await gateway.run(7 * DAY);
  await gateway.expectGone('before');
  expect(await gateway.problems()).toEqual([]);
});

it.each([
  ['keeps a delay and a fresh command across a step soon after the boot', 5 * MINUTE, true],
  ['ends a delay and a command at a later step, as after a pause', 20 * MINUTE, false],
])('%s', async (_, waitMs, isKept) => {
  const gateway = await new Gateway().boot(0);
  const { clock } = gateway;
  clock.bootedAtMs = clock.monotonic() + 14 * HOUR;
  const { mqttPort } = (await gateway.boot(-14 * HOUR, 14 * HOUR)).hub;
  const session = { clientId: 'valve', clean: false, properties: { sessionExpiryInterval: WEEK_SECONDS } };
  const device = await connect(mqttPort, session);
  await subscribe(device, 'valve');
  device.send({ cmd: 'disconnect' });
  await device.end();
  const sender = await connect(mqttPort);
  await publish(sender, 'valve', { payload: 'open', properties: { messageExpiryInterval: 3600 } });
  await publish(sender, 'valve', { payload: 'lasting' });
  await publish(sender, '$delayed/7200/due/later');
  sender.socket.destroy();
  clock.skip(waitMs);
  gateway.setError(0);
  await gateway.run(20 * MINUTE);
  const resumed = await connect(mqttPort, session);
  expect(String((await resumed.expect('publish')).payload)).toBe(isKept ? 'open' : 'lasting');
  resumed.socket.destroy();
  const delayed = async () => (await gateway.api('delayed/messages')).items.length;
  await expect.poll(delayed).toBe(isKept ? 1 : 0);
  clock.skip(100 * MINUTE);
  await expect.poll(delayed).toBe(0);
});
