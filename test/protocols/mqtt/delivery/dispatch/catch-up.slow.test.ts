// Slow subscribers use bounded memory, delay no other client, and receive every message once and in order.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { QoS } from '../../../../../protocols/mqtt/wire/packets/publish.ts';
import { DeliveryFixture, OUTPUT_BYTES_MAX, QOS0_LAG_MAX_MS, settle } from './delivery-fixture.ts';

const numbers = (count: number, from = 0) =>
  Array.from({ length: count }, (_, index) => String(from + index));

describe('a client that does not acknowledge', () => {
  it('receives one in-flight window, then the rest from the log, once and in order', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 4, qos: 1 });
    for (const payload of numbers(50)) fixture.publish('t', 't/1', payload);
    await settle();
    expect(client.payloads).toEqual(numbers(4));
    client.resumeAcknowledging();
    for (let round = 0; client.payloads.length < 50 && round < 100; round++) await settle();
    expect(client.payloads).toEqual(numbers(50));
  });

  it('receives a message shortly after a single acknowledgement, since its TCP stack may be delaying the rest', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('collecting', '#', { inflightMax: 20, qos: 1 });
    for (const payload of numbers(50)) fixture.publish('t', 't/1', payload);
    await settle();
    for (let sent = 20; sent < 25; sent++) {
      expect(client.payloads).toEqual(numbers(sent));
      client.acknowledge(1);
      fixture.hub.clock.advance(10);
      await settle();
    }
  });

  it('receives a batch immediately once half of its window is free', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('prompt', '#', { inflightMax: 20, qos: 1 });
    for (const payload of numbers(50)) fixture.publish('t', 't/1', payload);
    await settle();
    const { reads } = fixture.partition('t');
    for (let acknowledged = 0; acknowledged < 10; acknowledged++) client.acknowledge(1);
    await settle();
    expect(client.payloads).toEqual(numbers(30));
    expect(fixture.partition('t').reads).toBe(reads + 1);
  });

  it('causes one log read for a batch of acknowledgements', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 20, qos: 1 });
    for (const payload of numbers(50)) fixture.publish('t', 't/1', payload);
    await settle();
    const { reads } = fixture.partition('t');
    client.acknowledge(20);
    await settle();
    expect(client.payloads).toEqual(numbers(40));
    expect(fixture.partition('t').reads).toBe(reads + 1);
  });

  it('returns to live delivery after catching up', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 2, qos: 1 });
    for (const payload of numbers(10)) fixture.publish('t', 't/1', payload);
    await settle();
    client.resumeAcknowledging();
    for (let round = 0; client.payloads.length < 10 && round < 100; round++) await settle();
    const reads = fixture.partition('t').reads;
    fixture.publish('t', 't/1', '10');
    await settle();
    expect(client.payloads).toEqual(numbers(11));
    // Only the dispatcher has read.
    expect(fixture.partition('t').reads).toBe(reads + 1);
  });

  it('delays nobody else', async () => {
    const fixture = new DeliveryFixture();
    const [slow, quick] = [fixture.client('slow', { inflightMax: 1 }), fixture.client('quick')];
    slow.acknowledges = false;
    fixture.subscribe(slow, '#', { qos: 1 });
    fixture.subscribe(quick, '#', { qos: 1 });
    for (const payload of numbers(100)) fixture.publish('t', 't/1', payload);
    await settle();
    expect(slow.payloads).toEqual(['0']);
    expect(quick.payloads).toEqual(numbers(100));
  });

  it('causes no log reads while its window is full', async () => {
    const fixture = new DeliveryFixture();
    fixture.holdingClient('slow', '#', { inflightMax: 1, qos: 1 });
    for (const payload of numbers(20)) fixture.publish('t', 't/1', payload);
    await settle();
    const reads = fixture.partition('t').reads;
    await settle();
    expect(fixture.partition('t').reads).toBe(reads);
  });
});

describe('a client that does not read', () => {
  it('costs a bounded amount of memory, and gets everything when it reads again', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('stalled');
    fixture.subscribe(client, '#', { qos: 1 });
    client.stalled = true;
    const payload = (index: string) => index.padEnd(1000, '.');
    for (const index of numbers(500)) fixture.publish('t', 't/1', payload(index));
    await settle();
    // The limit, plus at most one buffer that was being filled when it was reached.
    expect(client.waitingMax).toBeLessThan(OUTPUT_BYTES_MAX + 65_536);
    client.stalled = false;
    for (let round = 0; client.payloads.length < 500 && round < 100; round++) await settle();
    expect(client.payloads).toEqual(numbers(500).map(payload));
  });

  async function stallAtQos0(stallMs: number) {
    const fixture = new DeliveryFixture();
    const client = fixture.client('stalled');
    fixture.subscribe(client, '#', { qos: 0 });
    const quick = fixture.client('quick');
    fixture.subscribe(quick, '#', { qos: 0 });
    client.stalled = true;
    for (const index of numbers(500))
      fixture.publish('t', index.endsWith('50') ? 't/quiet' : 't/busy', index.padEnd(1000));
    await settle();
    expect(quick.payloads).toHaveLength(500);
    fixture.hub.clock.advance(stallMs);
    fixture.publish('t', 't/busy', '500');
    client.stalled = false;
    await settle();
    return { fixture, received: client.payloads.map((payload) => payload.trim()) };
  }

  it('gets every QoS 0 message within the lag limit', async () => {
    expect((await stallAtQos0(QOS0_LAG_MAX_MS)).received).toEqual(numbers(501));
  });

  it('loses only late QoS 0 messages of a busy topic, which are counted and logged once', async () => {
    const { fixture, received } = await stallAtQos0(QOS0_LAG_MAX_MS + 1);
    expect(received).toEqual(expect.arrayContaining(['50', '150', '250', '350', '450', '500']));
    expect(received.length + fixture.counters.droppedSlow).toBe(501);
    expect(fixture.counters.droppedSlow).toBeGreaterThan(300);
    expect(fixture.hub.log.entries.filter(({ level }) => level === 'warn')).toMatchObject([
      { event: 'mqtt-message-dropped', fields: { clientId: 'stalled' } },
    ]);
  });
});

describe('catching up', () => {
  it('skips messages older than the subscription', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', 't/a', { inflightMax: 2, qos: 1 });
    for (const payload of numbers(6)) fixture.publish('t', 't/a', `a${payload}`);
    fixture.publish('t', 't/b', 'b too early');
    await settle();
    fixture.subscribe(client, 't/b', { qos: 1 });
    fixture.publish('t', 't/b', 'b in time');
    client.resumeAcknowledging();
    for (let round = 0; round < 20; round++) await settle();
    expect(client.payloads).toEqual([...numbers(6).map((payload) => `a${payload}`), 'b in time']);
  });

  it('continues with other partitions if one is unreadable', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 2, qos: 1 });
    for (const payload of numbers(6))
      for (const topic of ['a', 'b', 'c']) fixture.publish(topic, topic, topic + payload);
    await settle();
    for (const topic of ['a', 'c']) fixture.partition(topic).unreadable = true;
    client.resumeAcknowledging();
    for (let round = 0; round < 20; round++) await settle();
    const topicBPayloads = client.payloads.filter((payload) => payload.startsWith('b'));
    expect(topicBPayloads).toEqual(numbers(6).map((payload) => `b${payload}`));
    const reads = fixture.partition('a').reads + fixture.partition('c').reads;
    await settle();
    // Failed reads are not retried in a busy loop.
    expect(fixture.partition('a').reads + fixture.partition('c').reads).toBe(reads);
  });

  it('never advances past the dispatcher', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 4, qos: 1 });
    for (const payload of numbers(6)) fixture.publish('t', 't', payload);
    await settle();
    const partition = fixture.partition('t');
    let release: () => void = () => undefined;
    // The flush wakes the dispatcher first, so this blocks its read.
    partition.nextReadWaitsFor = new Promise((resolve) => {
      release = resolve;
    });
    for (const payload of numbers(4, 6)) fixture.publish('t', 't', payload);
    partition.flush();
    client.resumeAcknowledging();
    for (let round = 0; round < 5; round++) await settle();
    expect(client.payloads).toEqual(numbers(6));
    release();
    for (let round = 0; round < 5; round++) await settle();
    expect(client.payloads).toEqual(numbers(10));
  });

  it('skips and counts records deleted by retention', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 1, qos: 1 });
    for (const payload of numbers(10)) fixture.publish('t', 't', payload);
    await settle();
    fixture.partition('t').logStartOffset = 7;
    client.resumeAcknowledging();
    for (let round = 0; round < 20; round++) await settle();
    expect(client.payloads).toEqual(['0', '7', '8', '9']);
    expect(fixture.counters.droppedRetention).toBe(6);
    expect(fixture.hub.log.events('warn')).toContain('mqtt-client-overtaken');
  });

  it('is not blocked by a partition that retention has emptied', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 1, qos: 1 });
    for (const payload of numbers(3)) fixture.publish('a', 'a', payload);
    for (const payload of ['x', 'y', 'z']) fixture.publish('c', 'c', payload);
    await settle();
    fixture.partition('a').logStartOffset = 3;
    client.resumeAcknowledging();
    for (let round = 0; round < 20; round++) await settle();
    expect(client.payloads).toEqual(['0', 'x', 'y', 'z']);
  });

  it('stops when the topic is deleted', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 1, qos: 1 });
    for (const payload of numbers(5)) fixture.publish('t', 't', payload);
    await settle();
    await fixture.hub.topics.delete('t');
    fixture.publish('u', 'u', 'of another topic');
    client.resumeAcknowledging();
    for (let round = 0; round < 10; round++) await settle();
    expect(client.payloads).toEqual(['0', 'of another topic']);
  });

  it('stops when the session closes', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 1, qos: 1 });
    for (const payload of numbers(5)) fixture.publish('t', 't', payload);
    await settle();
    client.session.close();
    fixture.dispatchers.removeSession(client.session);
    const reads = fixture.partition('t').reads;
    client.acknowledge();
    fixture.publish('t', 't', 'x');
    await settle();
    expect(client.payloads).toEqual(['0']);
    expect(fixture.partition('t').reads).toBe(reads);
  });

  const steps = fc.array(
    fc.oneof(
      {
        weight: 6,
        arbitrary: fc.record({
          kind: fc.constant('publish' as const),
          partition: fc.nat(2),
          qos: fc.constantFrom<QoS>(1, 2),
          size: fc.constantFrom(1, 1, 1, 2000),
          count: fc.integer({ min: 1, max: 20 }),
        }),
      },
      { weight: 2, arbitrary: fc.constant({ kind: 'flush' as const }) },
      { weight: 2, arbitrary: fc.record({ kind: fc.constant('acknowledge' as const), count: fc.nat(12) }) },
      { weight: 1, arbitrary: fc.record({ kind: fc.constant('stalled' as const), stalled: fc.boolean() }) },
      { weight: 2, arbitrary: fc.constant({ kind: 'settle' as const }) },
    ),
    { maxLength: 50 },
  );

  it('delivers every message once and in partition order for any client behaviour', async () => {
    await fc.assert(
      fc.asyncProperty(steps, fc.integer({ min: 1, max: 9 }), async (sequence, inflightMax) => {
        // Small reads, so that partitions are interleaved.
        const fixture = new DeliveryFixture(600);
        fixture.hub.flushMode = 'manual';
        fixture.hub.topics.partitions = 3;
        const client = fixture.holdingClient('slow', '#', { inflightMax, qos: 2 });
        const expected: string[][] = [[], [], []];
        const flushAll = () => [0, 1, 2].forEach((index) => void fixture.partition('t', index).flush());
        for (const step of sequence) {
          if (step.kind === 'publish') {
            for (let index = 0; index < step.count; index++) {
              const published = expected[step.partition]!;
              const payload = `${step.partition}:${published.length}`.padEnd(step.size, '.');
              published.push(payload);
              fixture.publish('t', 't/x', payload, { qos: step.qos, partition: step.partition });
            }
          } else if (step.kind === 'flush') flushAll();
          else if (step.kind === 'acknowledge') client.acknowledge(step.count);
          else if (step.kind === 'stalled') client.stalled = step.stalled;
          else await settle();
        }
        flushAll();
        client.stalled = false;
        client.acknowledges = true;
        const total = expected.flat().length;
        for (let round = 0; client.payloads.length < total && round < 500; round++) {
          client.acknowledge();
          await settle();
        }
        await settle();
        for (const [partition, payloads] of expected.entries()) {
          expect(client.payloads.filter((payload) => payload.startsWith(`${partition}:`))).toEqual(payloads);
        }
      }),
      { numRuns: 60 },
    );
  });
});
