// The test fixture, and the embedded API under an application's fake timers.
import { existsSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { OVERFLOW_TOPIC } from '../../../protocols/mapping/overflow-topic.ts';
import { DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { portOf } from '../../../src/embedded/port.ts';
import { startTestPolylog } from '../../../src/testing.ts';
import { kafkajs } from '../../helpers/kafka-clients.ts';
import { connect } from '../../helpers/mqtt-operations.ts';

it('serves each protocol on a free port, and removes its directory when disposed', async () => {
  const polylog = await startTestPolylog();
  onTestFinished(polylog.close);
  const port = (url: string) => Number(new URL(url).port);
  await kafkajs.produce(port(`tcp://${polylog.kafkaBroker}`), 'orders', [
    { key: null, value: null, headers: [] },
  ]);
  expect((await connect(port(polylog.mqttUrl))).connack.reasonCode).toBe(0);
  expect((await fetch(`${polylog.adminUrl}/api/v1/topics/orders`)).status).toBe(200);
  expect(existsSync(`${polylog.directory}/data`)).toBe(true);
  await polylog[Symbol.asyncDispose]();
  expect(existsSync(polylog.directory)).toBe(false);
  await expect(polylog.offsets('orders')).rejects.toMatchObject({ code: 'closed' });
});

it('starts, writes, reads and closes under fake timers', async () => {
  const now = Date.now() + 60_000;
  vi.useFakeTimers({ now });
  onTestFinished(() => void vi.useRealTimers());
  const polylog = await startTestPolylog();
  try {
    const messages = await polylog.subscribe('plant/#');
    await polylog.produce('orders', { value: 'paid' });
    await polylog.publish('plant/7', 'on', { retain: true });
    expect((await polylog.consume('orders').next()).value).toMatchObject({ offset: 0, timestampMs: now });
    expect((await messages.next()).value).toMatchObject({ topic: 'plant/7' });
    vi.setSystemTime(1000);
    await polylog.produce('backdated', { value: 'paid' });
    expect((await polylog.consume('backdated').next()).value).toMatchObject({ timestampMs: 1000 });
    // This throws if periodic timers of the hub are among the fake ones.
    vi.runAllTimers();
  } finally {
    await polylog.close();
  }
});

it('delays a publish to $delayed/, unless the caller turns that off', async () => {
  const topicsAfterPublish = async (mqtt) => {
    await using polylog = await startTestPolylog({ config: { mqtt } });
    await polylog.publish('$delayed/3600/plant/valve', 'open');
    const topics = portOf(polylog)
      .hub.topics.list()
      .map(({ name }) => name);
    return topics.filter((name) => name === DELAY_TOPIC || name === OVERFLOW_TOPIC);
  };
  const delayed = await topicsAfterPublish({ queues: undefined, delayed_publish: undefined });
  expect(delayed).toEqual([DELAY_TOPIC]);
  expect(await topicsAfterPublish({ delayed_publish: false })).toEqual([OVERFLOW_TOPIC]);
});

it('names a missing listener', async () => {
  const polylog = await startTestPolylog({ config: { listener: [] } });
  onTestFinished(polylog.close);
  expect(() => polylog.mqttUrl).toThrow('no mqtt listener');
});
