// Live delivery: which records reach which session, against a linear scan over all subscriptions.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { QoS } from '../../../../../protocols/mqtt/wire/packets/publish.ts';
import { useWorkClock } from '../../../../helpers/work-turns.ts';
import { naiveMatches } from '../../sessions/subscriptions/naive-matcher.ts';
import type { FakeClient } from './delivery-fixture.ts';
import { DeliveryFixture, settle } from './delivery-fixture.ts';

describe('a dispatcher', () => {
  it('delivers only messages published after the subscription', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('c');
    fixture.publish('t', 't/1', 'before');
    await settle();
    fixture.subscribe(client, 't/#');
    fixture.publish('t', 't/1', 'after');
    await settle();
    expect(client.payloads).toEqual(['after']);
  });

  it('does not deliver an existing backlog to a new subscription', async () => {
    const fixture = new DeliveryFixture();
    const [old, newer] = [fixture.client('old'), fixture.client('young')];
    fixture.subscribe(old, 't/#');
    fixture.publish('t', 't/1', 'committed, not yet sent');
    // The record is flushed now, but read in a later event loop iteration.
    fixture.partition('t').flush();
    fixture.subscribe(newer, 't/#');
    fixture.publish('t', 't/1', 'for both');
    await settle();
    expect(old.payloads).toEqual(['committed, not yet sent', 'for both']);
    expect(newer.payloads).toEqual(['for both']);
  });

  it('sends what was published before an UNSUBSCRIBE, and nothing after it', async () => {
    const fixture = new DeliveryFixture();
    fixture.hub.flushMode = 'manual';
    const client = fixture.client('c');
    fixture.subscribe(client, 't/#');
    fixture.publish('t', 't/1', 'before');
    expect(fixture.unsubscribe(client, 't/#')).toBe(true);
    fixture.publish('t', 't/1', 'after');
    fixture.partition('t').flush();
    await settle();
    expect(client.payloads).toEqual(['before']);
  });

  it('replaces a subscription without losing or repeating a message [MQTT-3.8.4-3]', async () => {
    const fixture = new DeliveryFixture();
    fixture.hub.flushMode = 'manual';
    const client = fixture.client('c');
    fixture.subscribe(client, 't/#');
    fixture.publish('t', 't/1', '1');
    fixture.subscribe(client, 't/#', { qos: 0 });
    fixture.publish('t', 't/1', '2');
    fixture.partition('t').flush();
    await settle();
    expect(client.payloads).toEqual(['1', '2']);
  });

  it('delivers newly created topics from their first record', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('c');
    fixture.subscribe(client, '#');
    await fixture.hub.produce('made-by-kafka', { value: 'first' });
    await settle();
    expect(client.payloads).toEqual(['first']);
  });

  it('skips internal topics', async () => {
    const fixture = new DeliveryFixture();
    fixture.hub.topics.getOrCreate('__consumer_offsets', true);
    const client = fixture.client('c');
    fixture.subscribe(client, '#');
    await fixture.hub.produce('__consumer_offsets', { value: 'internal' });
    await settle();
    expect(client.payloads).toEqual([]);
  });

  it('reads nothing while nobody is subscribed', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('c');
    fixture.subscribe(client, '#');
    fixture.unsubscribe(client, '#');
    fixture.publish('t', 't/1', 'x');
    await settle();
    expect(fixture.partition('t').reads).toBe(0);
  });

  it('delivers one copy at the highest QoS with all identifiers', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('c');
    fixture.subscribe(client, 't/#', { qos: 0, identifier: 1 });
    fixture.subscribe(client, 't/1', { qos: 1, identifier: 2 });
    fixture.publish('t', 't/1', 'x', { qos: 2 });
    await settle();
    expect(client.publishes).toMatchObject([{ qos: 1, properties: { subscriptionIdentifier: [1, 2] } }]);
  });

  it('honours No Local', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('me');
    fixture.subscribe(client, 't/#', { noLocal: true });
    fixture.publish('t', 't/1', 'own', { clientId: 'me' });
    fixture.publish('t', 't/1', 'other', { clientId: 'mé' });
    await settle();
    expect(client.payloads).toEqual(['other']);
  });

  it('forwards RETAIN only with Retain As Published [MQTT-3.3.1-12]', async () => {
    const fixture = new DeliveryFixture();
    const [plain, asPublished] = [fixture.client('a'), fixture.client('b')];
    fixture.subscribe(plain, '#');
    fixture.subscribe(asPublished, '#', { retainAsPublished: true });
    fixture.publish('t', 't', 'x', { retain: true });
    await settle();
    expect([plain.publishes[0]?.retain, asPublished.publishes[0]?.retain]).toEqual([false, true]);
  });

  it('skips a message above Maximum Packet Size, and counts it [MQTT-3.1.2-24]', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('c', { packetBytesMax: 50 });
    fixture.subscribe(client, '#');
    fixture.publish('t', 't', 'x'.repeat(100));
    fixture.publish('t', 't', 'fits');
    await settle();
    expect(client.payloads).toEqual(['fits']);
    expect(fixture.counters.droppedTooLarge).toBe(1);
    expect(fixture.hub.log.events('warn')).toEqual(['mqtt-message-dropped']);
  });

  it('skips clients without read access to the topic', async () => {
    const fixture = new DeliveryFixture();
    fixture.hub.denied.add('read secret');
    const client = fixture.client('c');
    fixture.subscribe(client, '#');
    fixture.publish('secret', 'secret/1', 'x');
    fixture.publish('open', 'open/1', 'y');
    await settle();
    expect(client.payloads).toEqual(['y']);
  });

  it.each([
    ['other/#', 0],
    ['t/own', 1],
  ])('counts no message of %s among deleted records that it has not read', async (filter, unknownLosses) => {
    const fixture = new DeliveryFixture();
    fixture.hub.flushMode = 'manual';
    fixture.subscribe(fixture.client('c'), filter);
    for (const payload of ['1', '2', '3']) fixture.publish('t', 't/foreign', payload);
    fixture.partition('t').logStartOffset = 2;
    fixture.partition('t').flush();
    await settle();
    expect(fixture.counters).toMatchObject({ droppedRetention: 0, unknownLosses });
    expect(fixture.hub.log.events('warn').includes('mqtt-dispatcher-overtaken')).toBe(unknownLosses > 0);
  });

  it('skips and counts records deleted by retention', async () => {
    const fixture = new DeliveryFixture();
    fixture.hub.flushMode = 'manual';
    const client = fixture.client('c');
    fixture.subscribe(client, '#');
    for (const payload of ['1', '2', '3']) fixture.publish('t', 't', payload);
    const partition = fixture.partition('t');
    partition.logStartOffset = 2;
    partition.flush();
    await settle();
    expect(client.payloads).toEqual(['3']);
    expect(fixture.counters.droppedRetention).toBe(2);
  });

  it('yields to the event loop during expensive matching', async () => {
    const fixture = new DeliveryFixture(1 << 20);
    fixture.hub.flushMode = 'manual';
    const client = fixture.client('c');
    useWorkClock(() => 4 * fixture.counters.messagesDelivered);
    const levels = 12;
    for (let bits = 0; bits < 2 ** levels; bits++) {
      const filter = Array.from({ length: levels }, (_, level) => ((bits >> level) & 1 ? '+' : 't'));
      fixture.subscribe(client, filter.join('/'));
    }
    const total = 10;
    const start = 't/'.repeat(levels - 1);
    for (let index = 0; index < total; index++) fixture.publish('t', `${start}${index}`, String(index));
    fixture.partition('t').flush();
    const progress: number[] = [];
    while (fixture.counters.messagesDelivered < total) {
      await new Promise<void>((resolve) => setImmediate(resolve));
      progress.push(fixture.counters.messagesDelivered);
    }
    expect(progress.filter((delivered) => delivered > 0 && delivered < total).length).toBeGreaterThan(0);
    await settle();
    expect(client.payloads).toEqual(Array.from({ length: total }, (_, index) => String(index)));
  });

  it('yields to the event loop during a large fan-out', async () => {
    const fixture = new DeliveryFixture(1 << 20);
    fixture.hub.flushMode = 'manual';
    useWorkClock(() => fixture.counters.messagesDelivered / 1000);
    const clients = Array.from({ length: 300 }, (_, index) => fixture.client(`c${index}`));
    for (const client of clients) fixture.subscribe(client, '#', { qos: 1 });
    for (let index = 0; index < 100; index++) fixture.publish('t', 't', String(index));
    fixture.partition('t').flush();
    const progress: number[] = [];
    const total = 300 * 100;
    while (fixture.counters.messagesDelivered < total) {
      await new Promise<void>((resolve) => setImmediate(resolve));
      progress.push(fixture.counters.messagesDelivered);
    }
    expect(progress.filter((delivered) => delivered > 0 && delivered < total).length).toBeGreaterThan(0);
    await settle();
    const expected = Array.from({ length: 100 }, (_, index) => String(index));
    for (const client of clients) expect(client.payloads).toEqual(expected);
  });

  it('delivers from a topic that is deleted and recreated', async () => {
    const fixture = new DeliveryFixture();
    const client = fixture.client('c');
    fixture.subscribe(client, '#');
    fixture.publish('t', 't', 'old');
    await settle();
    await fixture.hub.topics.delete('t');
    fixture.publish('t', 't', 'new');
    await settle();
    expect(client.payloads).toEqual(['old', 'new']);
  });
});

const TOPICS = ['a', 'b'] as const;
// Small sets, so that topics and filters often match.
const names = fc.constantFrom('a', 'b', 'a/b', 'b/b', '/', 'a/b/c');
const filters = fc.constantFrom('#', '+', 'a', 'a/#', '+/b', 'a/+', '/', 'a/b/c', '+/+/+');
const qos = fc.constantFrom<QoS>(0, 1, 2);
const clients = fc.nat(2);

const publishStep = fc.record({
  kind: fc.constant('publish' as const),
  kafkaTopic: fc.constantFrom(...TOPICS),
  mqttTopic: names,
  qos,
  from: clients,
});
const subscribeStep = fc.record({
  kind: fc.constant('subscribe' as const),
  client: clients,
  filter: filters,
  qos,
  identifier: fc.nat(3),
  noLocal: fc.boolean(),
});
/** `pick` selects an active subscription. */
const unsubscribeStep = fc.record({ kind: fc.constant('unsubscribe' as const), pick: fc.nat(20) });
const flushStep = fc.record({
  kind: fc.constant('flush' as const),
  kafkaTopic: fc.constantFrom(...TOPICS),
});
const settleStep = fc.constant({ kind: 'settle' as const });

const liveSteps = fc.array(
  fc.oneof(
    { weight: 5, arbitrary: publishStep },
    { weight: 3, arbitrary: subscribeStep },
    { weight: 1, arbitrary: unsubscribeStep },
    { weight: 3, arbitrary: flushStep },
    { weight: 2, arbitrary: settleStep },
  ),
  { maxLength: 60 },
);

/** A subscription as an interval of offsets in each partition. */
interface Interval {
  readonly client: number;
  readonly filter: string;
  readonly starts: readonly number[];
  ends: readonly number[] | undefined;
  readonly noLocal: boolean;
}

/** Reference model: checks every record against every past and present subscription. */
class LinearScan {
  readonly #intervals: Interval[] = [];
  readonly #records: {
    readonly topic: string;
    readonly qos: QoS;
    readonly from: number;
    readonly payload: string;
  }[][] = [[], []];

  /** Replacing a subscription keeps its interval. */
  subscribe(client: number, filter: string, noLocal: boolean, highWatermarks: readonly number[]): void {
    const open = this.#intervals.some(
      (interval) => interval.client === client && interval.filter === filter && interval.ends === undefined,
    );
    if (!open) this.#intervals.push({ client, filter, starts: highWatermarks, ends: undefined, noLocal });
  }

  unsubscribe(pick: number): Interval | undefined {
    const open = this.#intervals.filter(({ ends }) => ends === undefined);
    const ended = open[pick % open.length];
    if (ended) ended.ends = this.#records.map((list) => list.length);
    return ended;
  }

  publish(partition: number, record: { topic: string; qos: QoS; from: number; payload: string }): void {
    this.#records[partition]!.push(record);
  }

  /** Payloads of one partition that a client gets, in order. */
  payloadsFor(client: number, partition: number): string[] {
    return this.#records[partition]!.flatMap((record, offset) => {
      const matches = this.#intervals.some(
        (interval) =>
          interval.client === client &&
          interval.starts[partition]! <= offset &&
          (interval.ends === undefined || offset < interval.ends[partition]!) &&
          naiveMatches(interval.filter, record.topic) &&
          !(interval.noLocal && record.from === client),
      );
      return matches ? [record.payload] : [];
    });
  }
}

describe('live delivery', () => {
  it('matches the reference model, in order and without duplicates', async () => {
    await fc.assert(
      fc.asyncProperty(liveSteps, async (steps) => {
        const fixture = new DeliveryFixture();
        fixture.hub.flushMode = 'manual';
        const scan = new LinearScan();
        const subscribers = [0, 1, 2].map((index) =>
          fixture.client(`client-${index}`, { version: index === 0 ? 4 : 5 }),
        );
        const partitions = TOPICS.map((topic) => fixture.partition(topic));
        let count = 0;
        for (const step of steps) {
          if (step.kind === 'publish') {
            const partition = TOPICS.indexOf(step.kafkaTopic);
            const payload = `${step.kafkaTopic}${count++}`;
            scan.publish(partition, { topic: step.mqttTopic, qos: step.qos, from: step.from, payload });
            fixture.publish(step.kafkaTopic, step.mqttTopic, payload, {
              qos: step.qos,
              clientId: `client-${step.from}`,
            });
          } else if (step.kind === 'subscribe') {
            const highWatermarks = partitions.map(({ highWatermark }) => highWatermark);
            const { client, filter, qos: subscribed, identifier } = step;
            // Derived from the filter, so that replacing a subscription does not affect earlier records.
            const noLocal = filter.length % 2 === 0;
            scan.subscribe(client, filter, noLocal, highWatermarks);
            fixture.subscribe(subscribers[client]!, filter, { qos: subscribed, identifier, noLocal });
          } else if (step.kind === 'unsubscribe') {
            const ended = scan.unsubscribe(step.pick);
            if (ended) fixture.unsubscribe(subscribers[ended.client]!, ended.filter);
          } else if (step.kind === 'flush') {
            fixture.partition(step.kafkaTopic).flush();
          } else {
            await settle();
          }
        }
        for (const partition of partitions) partition.flush();
        await settle();
        subscribers.forEach((client, index) => {
          TOPICS.forEach((topic, partition) => {
            const seen = client.payloads.filter((payload) => payload.startsWith(topic));
            expect(seen).toEqual(scan.payloadsFor(index, partition));
          });
        });
      }),
      { numRuns: 150 },
    );
  });

  it('uses the QoS and identifiers of the active subscriptions', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.array(subscribeStep, { minLength: 1, maxLength: 12 }),
        fc.array(publishStep, { minLength: 1, maxLength: 12 }),
        async (subscriptions, publishes) => {
          const fixture = new DeliveryFixture();
          const client = fixture.client('client-0');
          const active = new Map<string, (typeof subscriptions)[number]>();
          for (const step of subscriptions) {
            active.set(step.filter, step);
            fixture.subscribe(client, step.filter, step);
          }
          const expected = publishes.flatMap((step, index) => {
            fixture.publish('a', step.mqttTopic, String(index), {
              qos: step.qos,
              clientId: `client-${step.from}`,
            });
            const matching = [...active.values()].filter(
              ({ filter, noLocal }) => naiveMatches(filter, step.mqttTopic) && !(noLocal && step.from === 0),
            );
            if (matching.length === 0) return [];
            const identifiers = matching
              .map(({ identifier }) => identifier)
              .filter((identifier) => identifier > 0);
            return [
              {
                payload: String(index),
                topic: step.mqttTopic,
                qos: Math.min(step.qos, Math.max(...matching.map(({ qos: granted }) => granted))),
                identifiers: identifiers.sort(),
              },
            ];
          });
          await settle();
          expect(client.publishes.map(summarize)).toEqual(expected);
        },
      ),
      { numRuns: 100 },
    );
  });
});

function summarize(packet: FakeClient['publishes'][number]) {
  const identifiers = packet.properties?.subscriptionIdentifier ?? [];
  return {
    payload: packet.payload.toString(),
    topic: packet.topic,
    qos: packet.qos,
    identifiers: [identifiers].flat().sort(),
  };
}
