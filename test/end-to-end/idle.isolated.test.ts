// A hub with a shipped configuration writes nothing and seldom wakes up without traffic, and does little for a lone
// message. Its time is virtual.
//
// These tests observe the whole process, so they must not see what other files have left in a shared worker. Vitest
// shares a worker only between files with equal environment options.
// @vitest-environment-options { "worker": "idle" }
import { createHook } from 'node:async_hooks';
import { mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished, vi } from 'vitest';
// The hub loads these on demand, which would count towards the first test's time limit.
import '../../protocols/kafka/front-end.ts';
import '../../protocols/mqtt/front-end.ts';
import '../../src/admin/server.ts';
import '../../src/backup/local-source.ts';
import '../../src/backup/point-taker.ts';
import { startAdmin } from '../../src/admin/start-admin.ts';
import { startBroker } from '../../src/broker.ts';
import { packageFile } from '../../src/package-files.ts';
import { timers } from '../../storage/base/timers.ts';
import { FileWatch } from '../../storage/log-dirs/file-watch.ts';
import { FlushLinger } from '../../storage/write/flush-linger.ts';
import { TestClock } from '../helpers/clocks.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { rawMqtt } from '../helpers/raw-mqtt.ts';
import { TestLogger } from '../helpers/store-fixture.ts';
import { validConfig } from '../src/config/fixtures.ts';

const MINUTE_MS = 60_000;
/** Covers the work that follows traffic, such as checkpoints and the release of preallocated space. */
const SETTLING_MINUTES = 20;
const IDLE_MINUTES = 60;
/** The hub has about 156, each of which costs about 0.15 ms of CPU time. Arm a new timer only while it has work. */
const WAKE_UPS_PER_MINUTE_MAX = 170;

class CountingClock extends TestClock {
  /** The number of timers that have fired, by their delay. */
  readonly fired = new Map<number, number>();

  override setTimer(delayMs: number, callback: () => void) {
    return super.setTimer(delayMs, () => {
      this.fired.set(delayMs, (this.fired.get(delayMs) ?? 0) + 1);
      callback();
    });
  }

  /** Lets the work of each timer finish before the next one fires. */
  async elapse(minutes: number, isBusy: () => boolean) {
    const endMs = this.monotonic() + minutes * MINUTE_MS;
    while (this.fireNext(endMs)) {
      do await nextTurn();
      while (isBusy());
    }
    this.advance(endMs - this.monotonic());
  }
}

/** Observes the operations on files and LevelDB, and the timers that bypass the hub's clock. */
function observeProcess() {
  const realTimers = [];
  const databaseOperations = new Set();
  const observed = {
    fileOperations: 0,
    isBusy: () =>
      databaseOperations.size > 0 ||
      process.getActiveResourcesInfo().some((type) => /^(FSReq|CloseReq)/.test(type)),
    realTimerDelaysMs: () =>
      realTimers.filter((timer) => !timer._destroyed).map((timer) => timer._idleTimeout),
  };
  const hook = createHook({
    init(id, type, _trigger, resource) {
      if (type === 'Timeout') realTimers.push(resource);
      if (type.startsWith('classic_level.')) databaseOperations.add(id);
      if (type.startsWith('FSREQ') || databaseOperations.has(id)) observed.fileOperations++;
    },
    after: (id) => void databaseOperations.delete(id),
  }).enable();
  onTestFinished(() => void hook.disable());
  return observed;
}

function describeFiles(directory: string) {
  return ['.', ...readdirSync(directory, { recursive: true })].sort().map((name) => {
    const { size, ctimeNs } = statSync(join(directory, name), { bigint: true });
    return `${name}: ${size} bytes, changed at ${ctimeNs}`;
  });
}

async function startShippedHub(file: string, hasBackups: boolean) {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const toml = readFileSync(packageFile('config', file), 'utf8').replace(/127\.0\.0\.1:\d+/g, '127.0.0.1:0');
  const settings = [`server.data_dir=${join(directory.path, 'data')}`];
  const target = join(directory.path, 'target');
  mkdirSync(target);
  if (hasBackups) settings.push(`backup.url=${pathToFileURL(target)}`);
  const config = validConfig(toml, { settings });
  // The file check follows real time, so its stat calls would fall into any measurement. Its timer is still counted.
  const fileCheck = vi.spyOn(FileWatch.prototype, 'check').mockResolvedValue();
  onTestFinished(() => fileCheck.mockRestore());
  const [clock, log, observed] = [new CountingClock(Date.now()), new TestLogger(), observeProcess()];
  const broker = await startBroker(config.broker, log, {
    clock,
    startAdmin: (target, listeners) => startAdmin({ target, listeners, version: 'test', log }),
  });
  onTestFinished(() => broker.stop());
  return { broker, clock, log, observed, directory };
}

it.each([
  ['polylog.toml', 'no backups'],
  ['polylog.toml', 'backups'],
  ['examples/edge.toml', 'no backups'],
])('writes nothing and seldom wakes up with %s and %s', async (file, backups) => {
  const hasBackups = backups === 'backups';
  const { broker, clock, log, observed, directory } = await startShippedHub(file, hasBackups);

  // The hub has records, a retained message and a connected client with a persistent session.
  const device = await rawMqtt(broker.listeners().find(({ name }) => name === 'mqtt').port, 4);
  device.send({ cmd: 'connect', clientId: 'sensor', clean: false, keepalive: 0 });
  await device.expect('connack');
  device.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'commands/#', qos: 1 }] });
  await device.expect('suback');
  for (const retain of [true, false]) {
    device.send({
      cmd: 'publish',
      topic: 'site/power',
      payload: '{"watts":1}',
      qos: 1,
      messageId: 2,
      retain,
    });
    await device.expect('puback');
  }
  const elapse = async (minutes) => {
    await clock.elapse(minutes, observed.isBusy);
    // Waits for a point in progress, because `isBusy` does not see the target's operations.
    expect((await broker.continuousBackup.takePoint()).state).toBe(hasBackups ? 'ok' : 'off');
  };
  await elapse(0); // completes the first point
  await elapse(SETTLING_MINUTES);

  const written = () => ({
    files: describeFiles(directory.path),
    flushedBytes: broker.storeCounters.flushedBytes,
    logEvents: log.events.filter(({ level }) => level !== 'debug'),
  });
  const before = written();
  clock.fired.clear();
  observed.fileOperations = 0;
  await elapse(IDLE_MINUTES);

  expect(written()).toEqual(before);
  const rates = [
    ...Array.from(clock.fired, ([delayMs, count]) => [delayMs, count / IDLE_MINUTES]),
    ...observed.realTimerDelaysMs().map((delayMs) => [delayMs, MINUTE_MS / delayMs]),
  ];
  expect(
    rates.reduce((sum, [, perMinute]) => sum + perMinute, 0),
    `wake-ups per minute, by timer delay: ${rates.map(([delayMs, perMinute]) => `${delayMs} ms: ${perMinute}`).join(', ')}`,
  ).toBeLessThanOrEqual(WAKE_UPS_PER_MINUTE_MAX);
  expect(observed.fileOperations).toBe(0);
});

it('stores and delivers a lone message with one file operation and two deferred steps', async () => {
  const { broker, clock, observed } = await startShippedHub('polylog.toml', false);
  const client = await rawMqtt(broker.listeners().find(({ name }) => name === 'mqtt').port, 4);
  client.send({ cmd: 'connect', clientId: 'sensor', keepalive: 0 });
  await client.expect('connack');
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'site/#', qos: 0 }] });
  await client.expect('suback');
  const publish = async () => {
    client.send({ cmd: 'publish', topic: 'site/power', payload: '{"watts":1}', qos: 1, messageId: 2 });
    const received = [await client.next(), await client.next()];
    expect(received.map(({ cmd }) => cmd).sort()).toEqual(['puback', 'publish']);
  };
  await publish();
  await clock.elapse(0.1, observed.isBusy);
  await publish();

  observed.fileOperations = 0;
  const defer = vi.spyOn(timers, 'setImmediate');
  onTestFinished(() => defer.mockRestore());
  for (let count = 0; count < 10; count++) await publish();
  // Without O_DSYNC, the flush is a second operation.
  expect(observed.fileOperations).toBe(process.platform === 'linux' ? 10 : 20);
  expect(defer).toHaveBeenCalledTimes(20);
});

it('lets flushes linger for many sporadic devices, but not for one busy device at the same rate', async () => {
  const { broker, clock } = await startShippedHub('polylog.toml', false);
  const devices = [];
  while (devices.length < 60) {
    const device = await rawMqtt(broker.listeners().find(({ name }) => name === 'mqtt').port, 4);
    device.send({ cmd: 'connect', clientId: `sensor-${devices.push(device)}`, keepalive: 0 });
    await device.expect('connack');
  }
  const wait = vi.spyOn(FlushLinger.prototype, 'wait');
  onTestFinished(() => wait.mockRestore());
  const countLingers = async (publishers) => {
    wait.mockClear();
    for (const device of publishers) {
      clock.advance(2);
      device.send({ cmd: 'publish', topic: 'site/power', payload: '1', qos: 1, messageId: 1 });
      await device.expect('puback');
    }
    return wait.mock.calls.length;
  };
  await countLingers([...devices, ...devices, ...devices]);
  expect(await countLingers(devices)).toBe(devices.length);
  expect(await countLingers(Array(10).fill(devices.at(-1)))).toBe(0);
});
