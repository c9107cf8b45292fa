// Silent devices on one node, in skipped time.
import { expect, onTestFinished, test, vi } from 'vitest';
import { LastValues } from '../../../../../protocols/mqtt/delivery/last/last-values.ts';
import { EventTopic } from '../../../../../protocols/mqtt/sessions/events/event-topic.ts';
import { SilenceRecords } from '../../../../../protocols/mqtt/sessions/state-records/silence-record.ts';
import { crashImageOf, Fleet, POLL, tomlOf } from '../../../../end-to-end/added-fleet.ts';
import { SkippingClock } from '../../../../helpers/clocks.ts';
import { publish } from '../../../../helpers/mqtt-operations.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { newDirectory } from '../../../../src/backup/points/fixture.ts';
import { BACKEND_READS_EVENTS, EVENTS, expectEvents, problemsOf, silentOf, watchChecks } from './fixture.ts';

const MINUTE_MS = 60_000;
const LIMITS = '{ "truck-*" = "15m", "truck-slow*" = "1h", "truck-parked" = "never", "fast" = "2m" }';
const tomlWith = (limits?: string) =>
  `${tomlOf(`${EVENTS}\n${limits === undefined ? '' : `silent_after = ${limits}`}`)}${BACKEND_READS_EVENTS}
[device_topics]
status = ["status/{user}/#", "readings/{user}/LWT"]`;

async function startSite(toml = tomlWith(LIMITS)) {
  const check = watchChecks();
  const clock = new SkippingClock();
  let directory = newDirectory();
  let hub = await startSecureHub(toml, { directory, clock });
  onTestFinished(() => hub.stop());
  const fleet = new Fleet(() => [hub.broker]);
  return Object.assign(fleet, {
    clock,
    check,
    reload: (text: string) => hub.reload(text),
    async run(minutes: number): Promise<string[]> {
      await check();
      for (let step = 0; step < 2 * minutes; step++) {
        clock.skip(MINUTE_MS / 2);
        await check();
      }
      return silentOf(fleet);
    },
    async send(user: string, topic = `readings/${user}`, fields = {}): Promise<void> {
      const client = await fleet.logIn(user, { keepalive: 0 }, 5);
      expect(await publish(client, topic, fields)).toBeLessThan(0x80);
      await fleet.leave(client, user);
    },
    async restart(downMinutes: number, how: 'stop' | 'crash' = 'stop', extraToml = ''): Promise<void> {
      if (how === 'crash') directory = crashImageOf({ directory });
      await hub.stop();
      clock.skip(downMinutes * MINUTE_MS);
      hub = await startSecureHub(toml + extraToml, { directory, clock });
    },
    async deleteReadings(): Promise<void> {
      for (const log of hub.hub.topics.get('readings')!.partitions)
        await log.deleteRecords(log.highWatermark);
    },
  });
}

test('reports a pattern that matches no device, once the hub has devices', async () => {
  const site = await startSite(tomlWith('{ "frige-*" = "15m", "*" = "2d", "pump" = "1h", "old" = "never" }'));
  const problems = () => problemsOf(site, 'silence-pattern-unused');
  expect(await problems()).toEqual([]);
  await site.add('fridge-7', 'pump');
  expect(await problems()).toEqual([expect.stringContaining('1, such as "frige-*"')]);
  await site.reload(tomlWith('{ "fridge-*" = "15m", "fridge-7" = "1h" }'));
  expect(await problems()).toEqual([]);
});

test('finds the devices without readings, and only those', async () => {
  const site = await startSite();
  const quiet = ['truck-parked', 'truck-slow-1', 'truck-removed', 'other'];
  await site.add('truck-pings', 'truck-status', 'truck-sleeps', 'truck-unused', 'truck-gateway', ...quiet);
  await site.logIn('truck-pings', { keepalive: 0 });
  for (const name of ['truck-status', 'truck-sleeps', ...quiet]) await site.send(name);
  await site.send('admin', 'readings/truck-gateway/air');
  await site.run(10);
  await site.send('truck-sleeps', 'readings/truck-sleeps/air');
  for (const topic of ['status/truck-status', 'readings/truck-status/LWT'])
    await site.send('truck-status', topic);
  await site.remove('truck-removed');
  expect(await site.run(4.5)).toEqual([]);
  expect(await problemsOf(site, 'devices-silent')).toEqual([]);

  expect(await site.run(1)).toEqual(['truck-gateway', 'truck-pings', 'truck-status']);
  expect(await problemsOf(site, 'devices-silent')).toEqual([expect.stringContaining(': 3, such as "truck-')]);
  expect(await site.polylog('devices list --state warning')).toMatch(/truck-pings +connected .* silent\n/);
  expect(await site.polylog('devices show truck-status')).toContain('No reading since 2');
  const headers = { authorization: `Basic ${btoa('admin:secret')}` };
  const metrics = await fetch(`http://127.0.0.1:${site.port('api')}/metrics`, { headers });
  expect(await metrics.text()).toContain('\npolylog_mqtt_silent_devices 3\n');

  const yesterday = { userProperties: { 'polylog.timestamp': `${site.clock.now() - 24 * 60 * MINUTE_MS}` } };
  await site.send('truck-status', 'readings/truck-status', { properties: yesterday });
  await site.send('admin', 'readings/truck-gateway/air');
  await site.remove('truck-pings');
  expect(await site.run(1)).toEqual([]);
  await expectEvents(site, 'truck-status', 'started', 'reading');
  await expectEvents(site, 'truck-pings', 'started', 'removed');
  const values = await site.get('mqtt/last-values?filter=presence/truck-status');
  expect(JSON.stringify(values.items)).toContain('disconnected');
}, 60_000);

test.each(['stop', 'crash'] as const)(
  'keeps silences and counts through a short %s',
  async (how) => {
    const site = await startSite();
    await site.add('truck-dead', 'truck-later', 'truck-pings', 'fast');
    await site.send('truck-dead');
    await site.run(8);
    await site.send('truck-later');
    await site.send('truck-pings', 'status/truck-pings');
    expect(await site.run(8)).toEqual(['truck-dead']);
    await site.send('fast');
    await site.restart(4.5, how);
    expect(await silentOf(site)).toEqual(['truck-dead']);
    // The outage took the whole limit of "fast".
    expect(await site.run(1.5)).toEqual(['truck-dead']);
    expect(await site.run(1.5)).toEqual(['fast', 'truck-dead', 'truck-later', 'truck-pings']);
    await site.send('truck-dead');
    await site.check();
    await expectEvents(site, 'truck-dead', 'started', 'reading');
  },
  60_000,
);

test.each(['restart', 'pause'])(
  'counts again after a long %s, and ends no silence',
  async (outage) => {
    const site = await startSite();
    await site.add('truck-dead', 'truck-well');
    await site.send('truck-dead');
    await site.run(16);
    await site.send('truck-well');
    if (outage === 'restart') await site.restart(60);
    else site.clock.skip(60 * MINUTE_MS);
    await site.run(5);
    await site.restart(1);
    expect(await site.run(8.5)).toEqual(['truck-dead']);
    expect(await site.run(1)).toEqual(['truck-dead', 'truck-well']);
  },
  60_000,
);

test('neither starts nor ends a silence when readings leave the log', async () => {
  const site = await startSite();
  const names = ['truck-dead', 'truck-seen', 'truck-unseen', 'truck-restart'];
  await site.add(...names);
  for (const name of names) await site.send(name, `readings/${name}/model`, { retain: true });
  await site.run(10);
  for (const name of names.slice(1)) await site.send(name);
  expect(await site.run(6)).toEqual(['truck-dead']);
  await site.deleteReadings();
  await site.check();
  await site.restart(0);
  expect(await site.run(8.5)).toEqual(['truck-dead']);
  expect(await site.run(1)).toEqual(names.toSorted());

  for (const name of ['truck-unseen', 'truck-restart']) await site.send(name);
  await site.run(10);
  await site.send('truck-unseen');
  await site.deleteReadings();
  expect(await site.run(14.5)).not.toContain('truck-unseen');
  await site.send('truck-restart');
  await site.check();
  await site.deleteReadings();
  await site.restart(0, 'crash');
  expect(await site.run(14.5)).not.toContain('truck-restart');
  expect(await site.run(1)).toEqual(names.toSorted());
}, 60_000);

test('is suspended while the clock is in doubt, or a partition is unavailable', async () => {
  const site = await startSite();
  await site.add('truck-1');
  await site.send('truck-1');
  const refresh = vi.spyOn(LastValues.prototype, 'refresh').mockResolvedValue('unavailable');
  onTestFinished(() => refresh.mockRestore());
  expect(await site.run(20)).toEqual([]);
  expect(await problemsOf(site, 'silence-check-suspended')).toEqual([expect.stringContaining('unavailable')]);
  refresh.mockRestore();
  expect(await site.run(13)).toEqual([]);
  expect(await problemsOf(site, 'silence-check-suspended')).toEqual([]);
  const write = vi.spyOn(SilenceRecords.prototype, 'writeUptime');
  write.mockResolvedValue({ refused: 'storage', message: 'The disk is full' });
  await site.check().finally(() => write.mockRestore());
  expect(await problemsOf(site, 'silence-check-suspended')).toEqual([expect.stringContaining('stored')]);
  const failing = vi.spyOn(LastValues.prototype, 'refresh').mockRejectedValue(new Error('A defect'));
  await site.check().finally(() => failing.mockRestore());
  expect(await problemsOf(site, 'silence-check-suspended')).toEqual([expect.stringContaining('failed')]);
  site.clock.skewMs += 4 * MINUTE_MS;
  expect(await site.run(1)).toEqual([]);
  expect(await problemsOf(site, 'silence-check-suspended')).toEqual([expect.stringContaining('clock')]);
}, 60_000);

test('counts the time in which a full disk refuses the readings as an outage', async () => {
  const site = await startSite();
  await site.add('truck-1');
  await site.send('truck-1');
  await site.check();
  await site.restart(0, 'stop', '\n[storage]\ndisk_reserve_size = "64TiB"');
  expect(await site.run(20)).toEqual([]);
  expect(await problemsOf(site, 'silence-check-suspended')).toEqual([expect.stringContaining('refuses')]);
  await site.restart(0);
  expect(await site.run(14)).toEqual([]);
  expect(await site.run(1.5)).toEqual(['truck-1']);
}, 60_000);

test('waits for the readings that an open transaction hides', async () => {
  const site = await startSite(tomlWith('{ "*" = "2m" }'));
  await site.add('dead', 'well');
  for (const name of ['dead', 'well']) await site.send(name);
  const { partitions } = site.broker.hub.topics.get('readings')!;
  const producer = (producerId: number) => ({ producerId, producerEpoch: 0, coordinatorEpoch: 0 });
  const begin = async (id: number) => {
    const batch = { ...producer(id), baseSequence: 0, recordCount: 1, transactional: true };
    for (const log of partitions)
      await log.append({ acks: 'flushed', ...batch }, (writer) => {
        writer.startRecord(site.clock.now(), Buffer.from('other'), 0, 5, 0);
        writer.endRecord(Buffer.from('1'), 0, 1, null);
      }).acknowledged;
  };
  const commit = (id: number) =>
    Promise.all(partitions.map((log) => log.endTransaction({ ...producer(id), outcome: 'commit' })));
  await begin(0);
  // A stream processor always has a transaction open.
  for (let id = 1; id <= 3; id++) {
    await site.send('well');
    if (id === 1) expect(await site.run(1.5)).toEqual([]);
    await site.send('well');
    expect(await site.run(1)).not.toContain('well');
    await begin(id);
    await commit(id - 1);
  }
  expect(await site.run(0)).toEqual(['dead']);
}, 60_000);

test("does not count from the reading or connection of a name's previous device", async () => {
  const site = await startSite();
  await site.add('fast');
  await site.send('fast');
  site.clock.skip(1000);
  await site.remove('fast');
  await site.add('fast');
  expect(await site.run(3)).toEqual([]);
}, 60_000);

test('shows a silence whose events wait, and writes them in order after a crash', async () => {
  const site = await startSite();
  await site.add('fast');
  await site.send('fast');
  const { publish: write } = EventTopic.prototype;
  const spy = vi
    .spyOn(EventTopic.prototype, 'publish')
    .mockImplementation(async function (record, isCancelled) {
      return record.subtopic ? { message: 'The disk is full' } : write.call(this, record, isCancelled);
    });
  onTestFinished(() => spy.mockRestore());
  expect(await site.run(3)).toEqual(['fast']);
  expect(await problemsOf(site, 'client-events-delayed')).toHaveLength(1);
  await site.send('fast');
  expect(await site.run(0)).toEqual([]);
  await site.restart(0, 'crash');
  // The stored event is deleted after its publication, whatever the topic's flush policy.
  expect(spy.mock.calls.find(([{ subtopic }]) => subtopic)![0].needsFlush).toBe(true);
  spy.mockRestore();
  await site.check();
  await expectEvents(site, 'fast', 'started', 'reading');
}, 60_000);

test('follows a reload, and leaves the last values alone without limits', async () => {
  const refresh = vi.spyOn(LastValues.prototype, 'refresh');
  onTestFinished(() => refresh.mockRestore());
  const site = await startSite(tomlWith());
  const names = ['exempt', 'raised', 'unset'];
  await site.add(...names);
  for (const name of names) await site.send(name);
  site.clock.skip(10 * MINUTE_MS);
  expect(await silentOf(site)).toEqual([]);
  expect(refresh).not.toHaveBeenCalled();
  expect((await site.get('mqtt/devices')).totals).not.toHaveProperty('silent');

  await site.reload(tomlWith('{ "*" = "5m" }'));
  await expect.poll(() => silentOf(site), POLL).toEqual(names);
  await site.reload(tomlWith('{ "*" = "6m", exempt = "never", raised = "1h" }'));
  expect(await site.run(0)).toEqual(['unset']);
  await site.reload(tomlWith());
  for (const name of names) await expectEvents(site, name, 'started', 'limit-changed');
  expect(await silentOf(site)).toEqual([]);
}, 60_000);
