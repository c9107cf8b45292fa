// Work and waits that must stay out of a message's way.
import { expect, it, onTestFinished, vi } from 'vitest';
import { CatchUp } from '../../protocols/mqtt/delivery/dispatch/catch-up.ts';
import { encodeCheckpoint } from '../../protocols/mqtt/delivery/last/checkpoint.ts';
import { Session } from '../../protocols/mqtt/sessions/live/session.ts';
import { HttpCounters } from '../../src/admin/http/counters.ts';
import { History } from '../../src/admin/monitoring/history.ts';
import { KIND } from '../../src/topic-index/candidates.ts';
import { OpenSpan } from '../../src/topic-index/open-span.ts';
import { SpanWriter } from '../../src/topic-index/span-writer.ts';
import { runSliced } from '../../storage/base/scheduler.ts';
import { QUIET_BUDGET_MS } from '../../storage/base/work-scheduler.ts';
import { FlushLinger } from '../../storage/write/flush-linger.ts';
import { TestClock } from '../helpers/clocks.ts';
import { startHub } from '../helpers/hub.ts';
import { mqttJsOn, npmMqttClients, Queue } from '../helpers/mqtt-clients.ts';
import { mostPerTurn, useWorkClock } from '../helpers/work-turns.ts';
import { indexedPartition, publishedRecords } from '../protocols/mqtt/delivery/last/index-fixture.ts';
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
  return { broker: started.broker, port: started.mqttPort, hub, device, commands, readings, orders };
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

it('ranks a client by backlog only while it lags', async () => {
  const { broker, port, commands } = await hubWithDevice();
  const slow = await mqttJsOn(port, 5, { clientId: 'slow', properties: { receiveMaximum: 1 } });
  onTestFinished(() => slow.endAsync(true));
  const acknowledgements = new Queue<() => void>();
  slow.handleMessage = (_packet, acknowledge) => acknowledgements.push(acknowledge);
  await slow.subscribeAsync('cmd/#', { qos: 1 });
  const ranked = () => broker.messaging.clients.top('backlog', { limit: 9 }).map(({ clientId }) => clientId);
  for (let count = 0; count < 3; count++) await append(commands, 'command');
  await expect.poll(ranked, { timeout: 20_000 }).toEqual(['slow']);
  for (let count = 0; count < 3; count++) (await acknowledgements.next())();
  const visits = vi.spyOn(CatchUp.prototype, 'queueCursors');
  const sample = () => {
    visits.mockClear();
    return [ranked(), visits.mock.calls.length];
  };
  await expect.poll(sample, { timeout: 20_000 }).toEqual([[], 0]);
});

it('encodes a topic-index span within the budget of each turn', async () => {
  const span = new OpenSpan(0);
  for (let offset = 0; offset < 4000; offset++)
    span.add(span.idOf(`t/${offset}/${'x'.repeat(200)}`), offset, 1, KIND.QUEUED);
  const writer = new SpanWriter();
  useWorkClock(() => writer.pageCount);
  const most = await mostPerTurn(
    () => writer.pageCount,
    async () => runSliced('indexes', undefined, span.writeTo(writer)),
  );
  expect(writer.pageCount).toBeGreaterThan(10 * QUIET_BUDGET_MS);
  expect(most).toBeLessThanOrEqual(QUIET_BUDGET_MS + 1);
});

it('encodes a checkpoint of last values within the budget of each turn', async () => {
  const { index, source } = indexedPartition(1e9);
  const topics = Array.from({ length: 25_000 }, (_, row) => `t/${row}`);
  index.addBatch(source, publishedRecords(topics, 0), 0);
  let rows = 0;
  index.reserve.userOf = () => void rows++;
  useWorkClock(() => rows / 512);
  const most = await mostPerTurn(
    () => rows / 512,
    () => encodeCheckpoint(index, 'routing'),
  );
  expect(most).toBeLessThanOrEqual(QUIET_BUDGET_MS + 1);
  expect(rows).toBe(topics.length);
});
