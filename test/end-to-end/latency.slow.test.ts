// Work and waits that must stay out of a message's way.
import { expect, it, onTestFinished, vi } from 'vitest';
import { CatchUp } from '../../protocols/mqtt/delivery/catch-up.ts';
import { Session } from '../../protocols/mqtt/session/session.ts';
import { HttpCounters } from '../../src/admin/http/counters.ts';
import { History } from '../../src/admin/monitoring/history.ts';
import { FlushLinger } from '../../storage/write/flush-linger.ts';
import { TestClock } from '../helpers/clocks.ts';
import { startHub } from '../helpers/hub.ts';
import { npmMqttClients } from '../helpers/mqtt-clients.ts';
import { append, createTopic, temporaryDirectory, writeText } from '../src/hub/hub-fixture.ts';

async function hubWithDevice() {
  const started = await startHub(temporaryDirectory());
  onTestFinished(() => started.stop());
  const { hub } = started.broker;
  const [commands] = (await createTopic(hub, 'cmd', 2)).partitions;
  const [readings, orders] = (await createTopic(hub, 'plant', 2)).partitions;
  const device = await npmMqttClients[1].subscribe(started.mqttPort, 'cmd/#', 1);
  onTestFinished(() => device.close());
  onTestFinished(() => void vi.restoreAllMocks());
  return { broker: started.broker, hub, device, commands, readings, orders };
}

it('ends the flush linger for a command, but not for a batch without MQTT subscribers', async () => {
  const { hub, device, commands, readings, orders } = await hubWithDevice();
  await append(commands, 'first');
  await device.next();
  // Every publish lingers, and no timer ends the wait.
  vi.spyOn(FlushLinger.prototype, 'admits').mockReturnValue(true);
  vi.spyOn(FlushLinger.prototype, 'wait').mockReturnValue();
  const reading = hub.publish(readings, (writer) => writeText(writer, 'reading'));
  await append(orders, 'order');
  expect(readings.highWatermark).toBe(0);
  await append(commands, 'second');
  expect(String((await device.next()).payload)).toBe('second');
  expect(readings.highWatermark).toBe(1);
  await reading;
});

it("samples the dashboard's history without visiting clients that keep up", async () => {
  const { broker, hub } = await hubWithDevice();
  const clock = new TestClock();
  const target = {
    hub: { clock, topics: hub.topics },
    groups: { list: () => [] },
    messaging: broker.messaging,
    storeCounters: broker.storeCounters,
    listeners: () => [],
    collect: (sink) => broker.collect(sink),
  };
  const history = new History(target, new HttpCounters(hub));
  const visits = [
    vi.spyOn(Session.prototype, 'inflightCount', 'get'),
    vi.spyOn(CatchUp.prototype, 'queueCursors'),
  ];
  history.start();
  clock.advance(1);
  expect([history.last(1).length, target.messaging.clients.count]).toEqual([1, 1]);
  for (const visit of visits) expect(visit).not.toHaveBeenCalled();
});
