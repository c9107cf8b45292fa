// The timestamps of the records that cross a bridge with default settings.
import { expect, it, onTestFinished } from 'vitest';
import { SkippingClock } from '../helpers/clocks.ts';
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
