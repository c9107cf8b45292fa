// The user property `polylog.timestamp`.
import { expect, it } from 'vitest';
import { SkippingClock } from '../helpers/clocks.ts';
import { startReloadable } from '../src/lifecycle/reloadable-hub.ts';
import { clientOf, itemsOf, LISTENER, readingsOf } from './bridge-fixture.ts';

const DAY_MS = 86_400_000;
const POLL = { timeout: 10_000 };

const at = (time: number | string, others = {}) => ({
  properties: { userProperties: { 'polylog.timestamp': String(time) }, ...others },
});

it.each([0, 1, 2])(
  'sets the time of a QoS %i record, whose expiry still starts at its arrival',
  async (qos) => {
    const hub = await startReloadable(`${LISTENER}[mqtt]\nlast_values = true`);
    const [device, live] = [await clientOf(hub), await clientOf(hub)];
    const timestampMs = Date.now() - DAY_MS;
    await device.publish('plant/a', 'old', {
      qos,
      retain: true,
      ...at(timestampMs, { messageExpiryInterval: 600 }),
    });
    expect(await live.next()).toMatchObject(at(timestampMs));
    expect(await (await clientOf(hub)).next()).toMatchObject({ retain: true, ...at(timestampMs) });
    expect(await itemsOf(hub, 'mqtt/last-values')).toMatchObject([{ timestampMs, expired: false }]);
    await device.publish('plant/a', 'new');
    expect((await readingsOf(hub, 'plant')).map((reading) => reading.timestampMs === timestampMs)).toEqual([
      true,
      false,
    ]);
  },
);

it("refuses a device's time that is invalid or outside of the topic's range", async () => {
  const hub = await startReloadable(
    `${LISTENER}[topics.config]\n"message.timestamp.before.max.ms" = "1h"\n"message.timestamp.after.max.ms" = "1h"`,
  );
  const device = await clientOf(hub);
  for (const time of [
    '',
    'noon',
    '-1',
    '1.5',
    '2026-07-01T10:00',
    '9'.repeat(99),
    Date.now() + DAY_MS,
    Date.now() - DAY_MS,
  ])
    await expect(device.publish('plant/a', 'refused', at(time))).rejects.toMatchObject({ code: 0x99 });
  await device.publish('plant/a', 'stored', at(Date.now()));
  expect(await readingsOf(hub, 'plant')).toMatchObject([{ value: 'stored' }]);
});

it('reads ten digits as Unix seconds', async () => {
  const hub = await startReloadable(LISTENER);
  const seconds = Math.floor(Date.now() / 1000) - 60;
  await (await clientOf(hub)).publish('plant/a', '21', at(seconds));
  expect(await readingsOf(hub, 'plant')).toEqual([{ value: '21', timestampMs: seconds * 1000 }]);
});

it.each(['', '[topics.config]\n"message.timestamp.after.max.ms" = "1h"'])(
  'stores every reading of a board that counts milliseconds from its boot, with %j',
  async (config) => {
    const hub = await startReloadable(LISTENER + config);
    const board = await clientOf(hub);
    const uptimes = [0, 5000, 20_260_701, '0000086400', 999_999_999, 10_000_000_000];
    for (const uptime of [...uptimes, 2 ** 32 - 1]) await board.publish('plant/a', '21', at(uptime));
    const times = (await readingsOf(hub, 'plant')).map(({ timestampMs }) => timestampMs);
    expect(times).toEqual([...uptimes.map(Number), expect.closeTo(Date.now(), -5)]);
  },
);

it("uses the hub's time with LogAppendTime", async () => {
  const hub = await startReloadable(`${LISTENER}[topics.config]\n"message.timestamp.type" = "LogAppendTime"`);
  await (await clientOf(hub)).publish('plant/a', 'x', at(1000));
  expect((await readingsOf(hub, 'plant'))[0]!.timestampMs).toBeGreaterThan(1000);
});

it.each(['zstd', 'none'])(
  'keeps backdated readings for retention.ms from their arrival, with compression %s',
  async (compression) => {
    const clock = new SkippingClock();
    const hub = await startReloadable(
      `${LISTENER}[storage]\ncheck_interval = "100ms"\ncompression = "${compression}"
[topics.config]\n"retention.ms" = "1h"\n"segment.ms" = 1`,
      { clock },
    );
    const { topics } = hub.broker.hub;
    const startOf = (topic: string) => topics.partition(topic, 0)!.logStartOffset;
    const device = await clientOf(hub);
    await device.publish('plant/a', 'x'.repeat(100_000), at(1000));
    await device.publish('plant/b', 'x'.repeat(100_000), at(Date.now() - 3_000_000));
    clock.skip(1_800_000);
    await topics.partition('plant', 0)!.log.maintain();
    expect(startOf('plant')).toBe(0);
    clock.skip(1_800_001);
    await expect.poll(() => startOf('plant'), POLL).toBe(2);
  },
);
