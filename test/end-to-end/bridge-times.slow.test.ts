// The timestamps of the records that cross a bridge with default settings.
import { expect, it, onTestFinished } from 'vitest';
import { SkippingClock } from '../helpers/clocks.ts';
import { startCluster } from '../helpers/cluster.ts';
import { startMockBroker } from '../helpers/mock-broker.ts';
import { startPoorLink } from '../helpers/poor-link.ts';
import { startReloadable } from '../src/lifecycle/reloadable-hub.ts';
import { bridgeTo, clientOf, LISTENER, reaches, readingsOf } from './bridge-fixture.ts';

const HOUR_MS = 3_600_000;
const OUT = 'out = ["plant/#"]';

it.each([
  ['sends', OUT],
  ['fetches', 'in = ["plant/#"]'],
])('keeps the time of a reading that a bridge %s after six hours', async (verb, filters) => {
  const clock = new SkippingClock();
  const remote = await startReloadable(LISTENER, { clock });
  const link = await startPoorLink(remote.portOf('mqtt'));
  onTestFinished(link.close);
  const local = await startReloadable(LISTENER + bridgeTo(link.port, filters), { clock });
  const [source, target] = verb === 'sends' ? [local, remote] : [remote, local];
  await reaches(local, { state: 'connected' });
  link.isDown = true;
  link.cut();
  await reaches(local, { state: 'disconnected' });
  const device = await clientOf(source);
  await device.publish('plant/meter', '1');
  await device.publish('plant/meter', '2', {
    properties: { userProperties: { 'polylog.timestamp': '1767268800000' } },
  });
  await clock.skip(6 * HOUR_MS);
  link.isDown = false;
  await reaches(local, verb === 'sends' ? { sent: 2 } : { received: 2 });
  expect(await readingsOf(target, 'plant')).toEqual(await readingsOf(source, 'plant'));
});

it.each([
  ['sends', 0],
  ['fetches', 0],
  ['sends', -5 * 60_000],
  ['fetches', 5 * 60_000],
])(
  'keeps the times of a backlog that a bridge %s slowly, from a clock off by %i ms',
  async (verb, skewMs) => {
    const clock = new SkippingClock();
    const remote = await startMockBroker({
      connack: () => ({ properties: { userProperties: { 'polylog-refusals': 'explicit' } } }),
    });
    onTestFinished(remote.close);
    const centre = await startReloadable(LISTENER + bridgeTo(remote.port, 'in = ["plant/#"]'), { clock });
    await reaches(centre, { state: 'connected' });
    const gateway = await clientOf(centre);
    // The gateway sends them all at once, and each takes two seconds to cross.
    const sentMs = clock.now();
    const taken = Array.from({ length: 12 }, (_, index) => sentMs - HOUR_MS + index);
    for (const [index, timeMs] of taken.entries()) {
      const name = verb === 'sends' ? 'polylog.timestamp' : 'mqtt.timestamp';
      const properties = {
        userProperties: { [name]: `${timeMs + skewMs}`, 'mqtt.waited': `${sentMs - timeMs}` },
      };
      if (verb === 'sends') await gateway.publish('plant/meter', '1', { properties });
      else {
        const packet = {
          topic: 'plant/meter',
          payload: '1',
          qos: 1,
          messageId: index + 1,
          properties,
        } as const;
        remote.connections[0]!.send({ cmd: 'publish', ...packet });
        await reaches(centre, { received: index + 1 });
      }
      await clock.skip(2000);
    }
    const times = (await readingsOf(centre, 'plant')).map(({ timestampMs }) => timestampMs);
    const firstMs = skewMs === 0 ? taken[0]! : times[0]!;
    expect(firstMs).toEqual(near(taken[0]!));
    expect(times).toEqual(taken.map((_, index) => firstMs + index));
  },
);

/** Two hubs whose link is down. The gateway's clock is 14 hours slow. */
async function slowGateway(verb = 'sends', settings = '') {
  const [gatewayClock, centreClock] = [new SkippingClock(), new SkippingClock()];
  gatewayClock.skewMs = -14 * HOUR_MS;
  const [localClock, remoteClock] =
    verb === 'sends' ? [gatewayClock, centreClock] : [centreClock, gatewayClock];
  const remote = await startReloadable(LISTENER, { clock: remoteClock });
  const link = await startPoorLink(remote.portOf('mqtt'));
  onTestFinished(link.close);
  const filters = verb === 'sends' ? OUT : 'in = ["plant/#"]';
  const local = await startReloadable(LISTENER + bridgeTo(link.port, `${filters}\n${settings}`), {
    clock: localClock,
  });
  await reaches(local, { state: 'connected' });
  link.isDown = true;
  link.cut();
  await reaches(local, { state: 'disconnected' });
  const [gateway, centre] = verb === 'sends' ? [local, remote] : [remote, local];
  async function reconnectAfter(waitMs: number, count: number): Promise<number[]> {
    for (const clock of [gatewayClock, centreClock]) clock.skip(waitMs);
    link.isDown = false;
    await reaches(local, verb === 'sends' ? { sent: count } : { received: count });
    return (await readingsOf(centre, 'plant')).map(({ timestampMs }) => timestampMs);
  }
  return { gateway, centre, gatewayClock, device: await clientOf(gateway), reconnectAfter };
}

/** Within five seconds. */
const near = (timeMs: number) => expect.closeTo(timeMs, -4);

it.each(['sends', 'fetches'])(
  "dates a reading that a bridge %s from a slow gateway by the centre's clock",
  async (verb) => {
    const { gateway, centre, gatewayClock, device, reconnectAfter } = await slowGateway(verb);
    const subscriber = await clientOf(centre);
    const takenAtMs = Date.now();
    const ownMs = gatewayClock.now() - 1;
    await device.publish('plant/meter', '1');
    await device.publish('plant/meter', '2', {
      properties: { userProperties: { 'polylog.timestamp': `${ownMs}` } },
    });
    const hourAgoMs = ownMs - HOUR_MS;
    for (const time of [{}, { timestampMs: hourAgoMs }]) {
      const response = await fetch(`${gateway.adminUrl}/api/v1/topics/plant/records`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ key: 'plant/meter', value: '3', ...time }),
      });
      expect(response.ok).toBe(true);
    }
    const times = await reconnectAfter(15_000, 4);
    expect(times).toEqual([near(takenAtMs), ownMs, near(takenAtMs), hourAgoMs]);
    expect({ ...(await subscriber.next()).properties.userProperties }).toEqual({
      'polylog.via': expect.any(String),
      'polylog.timestamp': `${times[0]}`,
    });
  },
);

it("dates the readings from before and after NTP has set the gateway's clock", async () => {
  const { gatewayClock, device, reconnectAfter } = await slowGateway();
  const takenAtMs = Date.now();
  await device.publish('plant/meter', '1');
  gatewayClock.skewMs = 0;
  await device.publish('plant/meter', '2');
  expect(await reconnectAfter(HOUR_MS, 2)).toEqual([near(takenAtMs), near(takenAtMs)]);
});

it("dates a slow gateway's reading by the clock of a cluster", async () => {
  const clock = new SkippingClock();
  clock.skewMs = -14 * HOUR_MS;
  const centre = await startCluster({ toml: LISTENER });
  onTestFinished(() => centre.stop());
  const link = await startPoorLink(centre.node(2).mqttPort);
  onTestFinished(link.close);
  link.isDown = true;
  const gateway = await startReloadable(LISTENER + bridgeTo(link.port, OUT), { clock });
  await (await clientOf(gateway)).publish('plant/meter', '1');
  clock.skip(HOUR_MS);
  const reconnectedAtMs = centre.clock.now();
  link.isDown = false;
  await reaches(gateway, { sent: 1 });
  const [{ timestampMs }] = await readingsOf(centre.node(1), 'plant');
  expect(Math.abs(timestampMs + HOUR_MS - reconnectedAtMs)).toBeLessThan(60_000);
});

it("keeps the gateway's own times with store_and_forward", async () => {
  const { gateway, device, reconnectAfter } = await slowGateway('sends', 'store_and_forward = true');
  await device.publish('plant/meter', '1');
  expect(await reconnectAfter(15_000, 1)).toEqual([(await readingsOf(gateway, 'plant'))[0]!.timestampMs]);
});

it('keeps the time of a reading that was held on one connection', async () => {
  const clock = new SkippingClock();
  let isAllowed = false;
  const remote = await startMockBroker({
    connack: () => ({ properties: { userProperties: { 'polylog-refusals': 'explicit' } } }),
    publish: () => (isAllowed ? 0 : 0x87),
  });
  onTestFinished(remote.close);
  const edge = await startReloadable(LISTENER + bridgeTo(remote.port, OUT), { clock });
  await (await clientOf(edge)).publish('plant/meter', '1');
  await reaches(edge, { held: { count: 1 } });
  await clock.skip(60_000);
  isAllowed = true;
  await reaches(edge, { sent: 1 });
  const [{ timestampMs }] = await readingsOf(edge, 'plant');
  expect(remote.accepted[0]!.properties!.userProperties!['polylog.timestamp']).toBe(`${timestampMs}`);
});

it("gives the centre's time to the live readings of a gateway with a slow clock", async () => {
  const clock = new SkippingClock();
  clock.skewMs = -HOUR_MS;
  const centre = await startReloadable(LISTENER);
  const edge = await startReloadable(LISTENER + bridgeTo(centre.portOf('mqtt'), OUT), { clock });
  await reaches(edge, { state: 'connected' });
  const startMs = Date.now();
  await (await clientOf(edge)).publish('plant/meter', '1');
  await reaches(edge, { sent: 1 });
  expect((await readingsOf(centre, 'plant'))[0]!.timestampMs).toBeGreaterThanOrEqual(startMs);
});

it('adds no time for another broker', async () => {
  const clock = new SkippingClock();
  const remote = await startMockBroker({});
  onTestFinished(remote.close);
  const link = await startPoorLink(remote.port);
  onTestFinished(link.close);
  link.isDown = true;
  const edge = await startReloadable(LISTENER + bridgeTo(link.port, OUT), { clock });
  await (await clientOf(edge)).publish('plant/meter', '1');
  await clock.skip(6 * HOUR_MS);
  link.isDown = false;
  await reaches(edge, { sent: 1 });
  expect(Object.keys(remote.accepted[0]!.properties!.userProperties!)).toEqual(['polylog.via']);
});

it("does not take another broker's property for the time of a record", async () => {
  const remote = await startMockBroker({});
  onTestFinished(remote.close);
  const edge = await startReloadable(LISTENER + bridgeTo(remote.port, 'in = ["plant/#"]'));
  await reaches(edge, { state: 'connected' });
  const startMs = Date.now();
  const properties = { userProperties: { 'mqtt.timestamp': '1767268800' } };
  remote.connections[0]!.send({
    cmd: 'publish',
    topic: 'plant/meter',
    payload: '1',
    qos: 1,
    messageId: 1,
    properties,
  });
  await reaches(edge, { received: 1 });
  expect((await readingsOf(edge, 'plant'))[0]!.timestampMs).toBeGreaterThanOrEqual(startMs);
});
