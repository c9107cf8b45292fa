// A publisher's order across partitions, and fairness between partitions.
import * as fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import { STALL_MS } from '../../../../../protocols/mqtt/delivery/order/publish-order.ts';
import { Semaphore } from '../../../../../storage/base/semaphore.ts';
import type { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { DeliveryFixture, settle } from './delivery-fixture.ts';

const TOPICS = ['a', 'b', 'c', 'd'];

function manualFixture(): DeliveryFixture {
  const fixture = new DeliveryFixture(600);
  fixture.hub.flushMode = 'manual';
  return fixture;
}

it("keeps each publisher's order for any flush order, scope and client pace", async () => {
  const step = fc.record({
    kind: fc.constantFrom(
      'publish',
      'publish',
      'publish',
      'produce',
      'flush',
      'flush',
      'acknowledge',
      'settle',
    ),
    topic: fc.constantFrom(...TOPICS),
    clientId: fc.constantFrom('x' as const, 'y' as const),
    qos: fc.constantFrom(0 as const, 1 as const),
  });
  const steps = fc.array(step, { minLength: 30, maxLength: 120, size: 'max' });
  await fc.assert(
    fc.asyncProperty(steps, fc.integer({ min: 1, max: 6 }), async (sequence, inflightMax) => {
      const fixture = manualFixture();
      const live = fixture.client('live');
      fixture.subscribe(live, '#');
      const slow = fixture.holdingClient('slow', '#', { inflightMax, qos: 1 });
      const narrower = ['a', 'ab', 'bc', 'cd'].map((topics) => {
        const client = fixture.client(topics);
        for (const topic of topics) fixture.subscribe(client, topic);
        return client;
      });
      const published = { x: [] as string[], y: [] as string[] };
      for (const [index, { kind, topic, clientId, qos }] of sequence.entries()) {
        if (kind === 'publish') {
          published[clientId].push(clientId + index);
          fixture.publish(topic, topic, clientId + index, { clientId, qos });
        } else if (kind === 'produce') void fixture.hub.produce(topic, { value: 'kafka' });
        else if (kind === 'flush') fixture.partition(topic).flush();
        else if (kind === 'acknowledge') slow.acknowledge();
        else await settle();
      }
      for (const topic of TOPICS) fixture.partition(topic).flush();
      slow.resumeAcknowledging();
      const total = sequence.filter(({ kind }) => kind === 'publish' || kind === 'produce').length;
      for (const client of [live, slow]) {
        await untilTrue(() => client.publishes.length >= total);
        const from = (clientId: string) => client.payloads.filter((payload) => payload.startsWith(clientId));
        expect({ x: from('x'), y: from('y') }).toEqual(published);
      }
      for (const client of narrower) {
        const own = live.publishes.filter(({ topic }) => client.session.subscriptions.has(topic));
        await untilTrue(() => client.publishes.length >= own.length);
        for (const clientId of ['x', 'y']) {
          const isFrom = (payload: string) => payload.startsWith(clientId);
          expect(client.payloads.filter(isFrom)).toEqual(
            own.map(({ payload }) => String(payload)).filter(isFrom),
          );
        }
      }
    }),
    { numRuns: 40 },
  );
});

describe('live delivery', () => {
  const obstacles: Record<string, (partition: FakePartition, fixture: DeliveryFixture) => void> = {
    'fails to write': (partition) => partition.fail({ refused: 'storage', message: 'a bad sector' }),
    'cannot be read': (partition) => {
      partition.unreadable = true;
      partition.flush();
    },
    'has an open transaction': (partition) => {
      vi.spyOn(partition, 'lastStableOffset', 'get').mockReturnValue(0);
      partition.nextReadWaitsFor = new Promise(() => undefined);
      partition.flush();
    },
    'is deleted': ({ topic }, { hub }) => void hub.topics.delete(topic),
    'makes no progress': (_partition, { hub }) => hub.clock.advance(STALL_MS),
  };

  it.each(Object.entries(obstacles))('stops waiting for a partition that %s', async (_name, obstruct) => {
    const fixture = manualFixture();
    const client = fixture.client('live');
    fixture.subscribe(client, '#');
    for (const topic of ['a', 'c', 'b']) fixture.publish(topic, topic, topic);
    for (const topic of ['b', 'c']) fixture.partition(topic).flush();
    await settle();
    expect(client.payloads).toEqual([]);
    obstruct(fixture.partition('a'), fixture);
    await settle();
    expect(client.payloads).toEqual(['c', 'b']);
  });

  it('waits for a publisher that changes partition after many publishes with one stamp', async () => {
    const fixture = manualFixture();
    const client = fixture.client('live');
    fixture.subscribe(client, '#');
    for (const payload of ['0', '1']) {
      fixture.publish('a', 'a', payload);
      fixture.partition('a').flush();
      await settle();
    }
    fixture.publish('a', 'a', '2');
    fixture.publish('b', 'b', '3');
    fixture.partition('b').flush();
    await settle();
    expect(client.payloads).toEqual(['0', '1']);
    fixture.partition('a').flush();
    await settle();
    expect(client.payloads).toEqual(['0', '1', '2', '3']);
  });

  it('waits only once for several partitions that make no progress', async () => {
    const fixture = manualFixture();
    const client = fixture.client('live');
    fixture.subscribe(client, '#');
    for (const topic of TOPICS) fixture.publish(topic, topic, topic);
    fixture.partition('d').flush();
    await settle();
    expect(client.payloads).toEqual([]);
    fixture.hub.clock.advance(STALL_MS);
    await settle();
    expect(client.payloads).toEqual(['d']);
  });

  it.each([
    ['no recipient', 'busy/other'],
    ['a recipient', 'busy/to'],
  ])('keeps waiting for a flood in the scope that has %s', async (_name, topic) => {
    const fixture = manualFixture();
    const client = fixture.client('live');
    fixture.subscribe(client, '+/to');
    const busy = fixture.partition('busy');
    const reads = new Semaphore(1);
    await reads.acquire();
    const read = busy.read.bind(busy);
    const slowRead = vi.spyOn(busy, 'read').mockImplementation(async (options) => {
      await reads.acquire();
      return read(options);
    });
    for (let batch = 0; batch < 10; batch++) {
      fixture.publish('busy', topic, 'x'.repeat(600));
      busy.flush();
    }
    fixture.publish('quiet', 'quiet/to', 'quiet');
    fixture.partition('quiet').flush();
    await settle();
    reads.release();
    await settle();
    expect(client.payloads).not.toContain('quiet');
    fixture.hub.clock.advance(STALL_MS);
    await settle();
    expect(client.payloads).not.toContain('quiet');

    slowRead.mockRestore();
    reads.release();
    await untilTrue(() => fixture.dispatchers.sourceOf(busy)!.position === 10);
    for (const name of ['busy', 'quiet']) fixture.publish(name, `${name}/to`, `next ${name}`);
    for (const name of ['quiet', 'busy']) {
      fixture.partition(name).flush();
      await settle();
    }
    expect(client.payloads.slice(-3)).toEqual(['quiet', 'next busy', 'next quiet']);
  });

  it('waits for the marker of a committed transaction, but not for later records behind an open one', async () => {
    const fixture = manualFixture();
    const client = fixture.client('live');
    fixture.subscribe(client, '+/valve');
    const [a, b] = [fixture.partition('a'), fixture.partition('b')];
    const lastStable = vi.spyOn(a, 'lastStableOffset', 'get').mockReturnValue(0);
    fixture.publish('a', 'a/valve', 'open');
    a.flush();
    fixture.publish('b', 'b/valve', 'early');
    fixture.publish('a', 'a/other', 'later');
    b.flush();
    await settle();
    expect(client.payloads).toEqual(['early']);
    a.flush();
    a.isStamping = false;
    fixture.publish('a', 'a/other', 'marker');
    fixture.publish('b', 'b/valve', 'close');
    b.flush();
    await settle();
    lastStable.mockRestore();
    a.flush();
    await settle();
    expect(client.payloads).toEqual(['early', 'open', 'close']);
  });

  it('does not wait for a later publish', async () => {
    const fixture = manualFixture();
    const client = fixture.client('live');
    fixture.subscribe(client, '#');
    fixture.publish('a', 'a', '0');
    fixture.publish('b', 'b', '1');
    fixture.partition('a').flush();
    fixture.publish('a', 'a', '2');
    fixture.partition('b').flush();
    await settle();
    expect(client.payloads).toEqual(['0', '1']);
  });
});

describe('catch-up', () => {
  it('waits for an earlier publish that was unflushed when the session resumed', async () => {
    const fixture = manualFixture();
    for (const topic of ['a', 'b']) fixture.publish(topic, topic, topic);
    fixture.partition('b').flush();
    const client = fixture.client('returning');
    const subscription = { qos: 1, noLocal: false, retainAsPublished: false, identifier: 0 } as const;
    fixture.dispatchers.restore(client.session, [{ ...subscription, filter: '#', starts: [] }], []);
    client.session.lag?.start();
    await settle();
    fixture.partition('a').flush();
    await settle();
    expect(client.payloads).toEqual(['a', 'b']);
  });

  it('stays paused after a cursor has been moved, although a resumption ends later', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('resetting');
    fixture.subscribe(client, '#');
    fixture.publish('a', 'a', 'first');
    await settle();
    client.session.lag!.moveCursor(fixture.dispatchers.sourceOf(fixture.partition('a'))!, 0);
    client.session.lag!.start();
    fixture.publish('a', 'a', 'second');
    await settle();
    expect(client.payloads).toEqual(['first']);
  });

  it('reads interleaved partitions once, however small the window', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 2, qos: 1 });
    for (let round = 0; round < 20; round++) for (const topic of TOPICS) fixture.publish(topic, topic, topic);
    await settle();
    const { reads } = fixture.partition('a');
    client.resumeAcknowledging();
    await untilTrue(() => client.publishes.length === 80);
    expect(client.payloads.join('')).toBe('abcd'.repeat(20));
    expect(fixture.partition('a').reads).toBe(reads + 1);
  });

  it('sends a publish after the Kafka records that were acknowledged before it', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 2, qos: 1 });
    for (let index = 0; index < 100; index++) void fixture.hub.produce('busy', { value: 'busy' });
    await settle();
    fixture.publish('quiet', 'quiet', 'quiet');
    await settle();
    client.resumeAcknowledging();
    await untilTrue(() => client.publishes.length === 101);
    expect(client.payloads.indexOf('quiet')).toBe(100);
  });

  it('returns to a partition that becomes readable again', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.holdingClient('slow', '#', { inflightMax: 1, qos: 1 });
    for (const topic of ['a', 'b']) fixture.publish(topic, topic, topic);
    await settle();
    fixture.partition('b').unreadable = true;
    client.resumeAcknowledging();
    fixture.publish('c', 'c', 'c');
    await untilTrue(() => client.publishes.length === 2);
    fixture.partition('b').unreadable = false;
    fixture.hub.clock.advance(1000);
    await settle();
    expect(client.payloads).toEqual(['a', 'c', 'b']);
  });
});
