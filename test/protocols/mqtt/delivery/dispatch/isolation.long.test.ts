// A subscriber waits for no burst and no flush that it cannot receive.
import * as fc from 'fast-check';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { Bursts } from '../../../../../protocols/mqtt/delivery/dispatch/bursts.ts';
import { CatchUp } from '../../../../../protocols/mqtt/delivery/dispatch/catch-up.ts';
import { SLOW_CLIENT_MS } from '../../../../../protocols/mqtt/delivery/dispatch/client-pace.ts';
import { turns } from '../../../../helpers/turns.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { useWorkClock } from '../../../../helpers/work-turns.ts';
import { type ClientOptions, type FakeClient, settle } from './delivery-fixture.ts';
import { close, expectAll, numbers, Plant } from './plant.ts';

afterEach(() => vi.restoreAllMocks());

describe('a burst for other devices', () => {
  it.each([
    ['another topic', 'firmware/all', () => 0],
    ["the command's partition", 'commands/all', () => 0],
    ["both partitions of the command's topic", 'commands/all', (index: number) => index % 2],
  ])('in %s lets a command pass before 2 in 100 of its deliveries', async (_name, topic, partitionOf) => {
    const plant = new Plant();
    const pump = plant.subscriber(['commands/pump']);
    const others = [...plant.fleet(1000, topic), plant.subscriber(['#'])];
    const visits = vi.spyOn(CatchUp.prototype, 'defers');
    for (const payload of numbers(2000))
      plant.send(topic, payload, { partition: partitionOf(Number(payload)) });
    plant.unsubscribe(others[0]!, topic);
    expect(await plant.deliveriesBeforeCommand(pump)).toBeLessThan(40_000);
    expect(visits.mock.calls.length).toBeLessThan(40_000);
    close(others);
  });

  it.each([1, 3])('with %i recipients is left to their readers', async (size) => {
    const plant = new Plant();
    const pump = plant.subscriber(['commands/pump']);
    const screens = plant.fleet(size, 'commands/all', { inflightMax: 65_535 });
    const visits = vi.spyOn(CatchUp.prototype, 'defers');
    for (const payload of numbers(20_000)) plant.send('commands/all', payload);
    await plant.deliveriesBeforeCommand(pump);
    expect(visits.mock.calls.length).toBeLessThan(size * 2500);
    await expectAll(screens, numbers(20_000));
  });

  it('is passed in few slices, although each visit to its recipients fills one and subscriptions change', async () => {
    const plant = new Plant();
    const pump = plant.subscriber(['commands/pump']);
    const others = plant.fleet(500, 'commands/all');
    const visits = vi.spyOn(CatchUp.prototype, 'defers');
    useWorkClock(() => visits.mock.calls.length / 50 + plant.counters.messagesDelivered / 1000);
    for (const payload of numbers(400)) plant.send('commands/all', payload);
    plant.send('commands/pump', 'stop');
    await untilTrue(() => {
      plant.subscriber(['commands/newcomer']);
      return pump.packets.length > 0;
    });
    expect(visits.mock.calls.length).toBeLessThan(10_000);
    close(others);
  });

  it('of Kafka records for 20 screens lets a command pass after one slice', async () => {
    const plant = new Plant();
    const pump = plant.subscriber(['commands/pump']);
    const screens = plant.fleet(20, 'shown', { inflightMax: 65_535 });
    for (const value of numbers(20_000)) void plant.hub.produce('shown', { value });
    expect(await plant.deliveriesBeforeCommand(pump)).toBeLessThan(40_000);
    close(screens);
  });

  it("does not make another device's backlog queue behind its recipients", async () => {
    const plant = new Plant();
    const pump = plant.subscriber(['commands/pump']);
    useWorkClock(() => plant.counters.messagesDelivered / 1000);
    const others = plant.fleet(1000, 'firmware/all');
    for (const payload of numbers(200)) plant.send('firmware/all', payload);
    pump.session.lag!.pause();
    const deliveries = plant.deliveriesBeforeCommand(pump);
    await untilTrue(() => plant.dispatchers.lagging.size > 500);
    const initialCount = plant.counters.messagesDelivered;
    pump.session.lag!.start();
    expect((await deliveries) - initialCount).toBeLessThan(10_000);
    close(others);
  });
});

describe('the recipients of a burst', () => {
  const COUNT = 2200;

  function burst(qos: 0 | 1, options?: ClientOptions) {
    const plant = new Plant();
    plant.subscriber(['commands/pump']);
    const fleet = plant.fleet(8, 'commands/all', options);
    for (const payload of numbers(COUNT)) plant.send('commands/all', payload, { qos });
    return { plant, fleet };
  }

  it('get it in order with their own commands, and then return to live delivery', async () => {
    const plant = new Plant();
    const fleet = numbers(80).map((id) => plant.subscriber(['commands/all', `config/${id}`]));
    const own = (payload: string) => Number(payload) % 100 === 50;
    for (const payload of numbers(500))
      plant.send(own(payload) ? 'config/0' : 'commands/all', payload, { partition: Number(payload) % 2 });
    await untilTrue(() => plant.dispatchers.lagging.size > 0);
    await expectAll(fleet.slice(0, 1), numbers(500));
    await expectAll(
      fleet.slice(1),
      numbers(500).filter((payload) => !own(payload)),
    );
    expect(plant.dispatchers.lagging.size).toBe(0);
  });

  it('and their neighbours get every message once and in order, for any timing', async () => {
    const step = fc.record({
      kind: fc.constantFrom(
        'send',
        'send',
        'send',
        'flush',
        'flush',
        'acknowledge',
        'subscribe',
        'unsubscribe',
        'turn',
        'turn',
      ),
      topic: fc.constantFrom('commands/all', 'commands/pump', 'config/1', 'orders/1'),
      partition: fc.nat(1),
    });
    const steps = fc.array(step, { minLength: 100, maxLength: 200, size: 'max' });
    // Short bursts begin and end more often.
    vi.spyOn(Bursts, 'isPossible').mockImplementation((_recipients, recordsAhead) => recordsAhead > 1);
    const handOvers = vi.spyOn(CatchUp.prototype, 'handOver');
    let nowMs = 0;
    useWorkClock(() => nowMs++);
    await fc.assert(
      fc.asyncProperty(steps, fc.integer({ min: 20, max: 100 }), async (sequence, inflightMax) => {
        const plant = new Plant();
        plant.hub.flushMode = 'manual';
        const clients = [
          plant.subscriber(['commands/all', 'orders/1'], { inflightMax }),
          plant.subscriber(['commands/all', 'config/1'], { inflightMax }),
          plant.subscriber(['commands/pump']),
          plant.subscriber(['commands/pump', 'config/1']),
          plant.subscriber(['#']),
          ...plant.fleet(5, 'commands/all'),
        ];
        // These take their messages in runs.
        for (const filters of [['#'], ['commands/all'], ['commands/all', 'config/1']]) {
          const screen = plant.client(filters.join());
          for (const filter of filters) plant.subscribe(screen, filter, { qos: 0 });
          clients.push(screen);
        }
        const slow = clients[0]!;
        slow.acknowledges = false;
        const sent: string[] = [];
        const leaving = plant.fleet(8, '#', { inflightMax: 65_535 });
        const sentBeforeLeaving = new Map<FakeClient, number>();
        const flush = (topic: string, index: number) => plant.partition(topic.split('/')[0]!, index).flush();
        for (const { kind, topic, partition } of sequence) {
          if (kind === 'flush') flush(topic, partition);
          else if (kind === 'acknowledge') slow.acknowledge();
          else if (kind === 'subscribe') plant.subscriber([topic]);
          else if (kind === 'unsubscribe') {
            const client = leaving.pop();
            if (client && plant.unsubscribe(client, '#')) sentBeforeLeaving.set(client, sent.length);
          } else if (kind === 'turn') await turns(1);
          else
            for (let left = topic === 'commands/all' ? 40 : 1; left > 0; left--)
              plant.send(topic, String(sent.push(topic) - 1), { partition });
        }
        for (const { topic, partition } of sequence) flush(topic, partition);
        slow.resumeAcknowledging();
        await untilTrue(
          () => clients[4]!.packets.length >= sent.length && plant.dispatchers.lagging.size === 0,
        );
        for (const client of clients) {
          const { subscriptions } = client.session;
          const isOwn = (index: string) => subscriptions.has('#') || subscriptions.has(sent[Number(index)]!);
          await expectAll([client], numbers(sent.length).filter(isOwn));
        }
        for (const [client, count] of sentBeforeLeaving) {
          await expectAll([client], numbers(count));
          await untilTrue(() => client.session.lag?.scope === undefined);
        }
      }),
      { numRuns: 12, endOnFailure: true },
    );
    expect(new Set(handOvers.mock.calls.map(([, , , cause]) => cause))).toEqual(new Set(['burst', 'order']));
  });

  it('stay live if each has only a small part of the records', async () => {
    const plant = new Plant();
    const fleet = numbers(4).map((id) => plant.subscriber([`commands/${id}`], { inflightMax: 65_535 }));
    const handOvers = vi.spyOn(CatchUp.prototype, 'handOver');
    for (let index = 0; index < 28_000; index++) plant.send(`commands/${Math.floor(index / 500) % 4}`, '');
    await untilTrue(() => fleet.every(({ packets }) => packets.length === 7000));
    expect(handOvers.mock.calls.length).toBe(0);
  });

  it.each([0, 1] as const)('meet no limit at QoS %i, however long the hub takes', async (qos) => {
    const { plant, fleet } = burst(qos, { inflightMax: 100 });
    Object.assign(plant.settings, { queueCountMax: 10, queueAgeMaxMs: 1000 });
    const handOver = CatchUp.prototype.handOver;
    vi.spyOn(CatchUp.prototype, 'handOver').mockImplementationOnce(function (this: CatchUp, ...record) {
      queueMicrotask(() => plant.hub.clock.advance(60_000));
      handOver.apply(this, record);
    });
    const startMs = plant.hub.clock.now();
    await expectAll(fleet, numbers(COUNT));
    expect(plant.hub.clock.now() - startMs).toBe(60_000);
  });

  it.each([
    ['count', { queueCountMax: 10 }, SLOW_CLIENT_MS, 110],
    ['age', { queueAgeMaxMs: 1000 }, 1000, 100],
  ])('meet the %s limit if they stop acknowledging', async (_name, limits, stalledMs, expectedCount) => {
    const { plant, fleet } = burst(1, { inflightMax: 100 });
    Object.assign(plant.settings, limits);
    const slow = fleet.pop()!;
    slow.acknowledges = false;
    await expectAll(fleet, numbers(COUNT));
    plant.hub.clock.advance(stalledMs + 1);
    slow.resumeAcknowledging();
    await untilTrue(() => plant.dispatchers.lagging.size === 0);
    await settle();
    expect(slow.payloads).toHaveLength(expectedCount);
  });

  it.each([
    ['a few broadcasts', 1000, 3],
    ['a feed that delays nobody else', 20, 900],
  ])('stay live during %s', async (_name, size, count) => {
    const plant = new Plant();
    plant.subscriber(['commands/pump']);
    const fleet = plant.fleet(size, 'feed');
    const begin = vi.spyOn(CatchUp.prototype, 'begin');
    for (const payload of numbers(count)) plant.send('feed', payload);
    await expectAll(fleet, numbers(count));
    expect(begin.mock.calls.length).toBe(0);
  });
});

describe("while another topic's flush is held", () => {
  async function sendCommands(plant: Plant, ...payloads: string[]): Promise<void> {
    for (const payload of payloads) plant.send('commands/pump', payload);
    plant.partition('commands').flush();
    await settle();
  }

  function held(): Plant {
    const plant = new Plant();
    plant.hub.flushMode = 'manual';
    return plant;
  }

  it.each([[['#']], [['commands/#', 'orders/#']]])('only a subscriber to %j waits', async (filters) => {
    const plant = held();
    plant.settings.queueCountMax = 2;
    const logger = plant.subscriber(filters);
    const pumps = [
      plant.subscriber(['commands/pump']),
      plant.subscriber(['commands/pump'], { inflightMax: 1 }),
    ];
    plant.send('orders/1', 'order');
    await sendCommands(plant, 'start', 'slow', 'stop');
    await expectAll(pumps, ['start', 'slow', 'stop']);
    expect(logger.payloads).toEqual([]);
    plant.partition('orders').flush();
    await expectAll([logger], ['order', 'start', 'slow', 'stop']);
  });

  it('a new subscriber does not wait behind a subscriber to #', async () => {
    const plant = held();
    const logger = plant.subscriber(['#']);
    plant.send('orders/1', 'order');
    await sendCommands(plant, 'start');
    expect(plant.dispatchers.lagging.size).toBe(0);
    const pump = plant.subscriber(['commands/pump']);
    await sendCommands(plant, 'stop');
    expect([pump.payloads, logger.payloads]).toEqual([['stop'], []]);
    plant.partition('orders').flush();
    await expectAll([logger], ['order', 'start', 'stop']);
  });

  it('a waiting subscriber still gets the messages that precede that flush', async () => {
    const plant = held();
    const logger = plant.subscriber(['#']);
    plant.subscriber(['commands/pump']);
    plant.send('alarms/1', 'alarm');
    plant.send('orders/1', 'order');
    await sendCommands(plant, 'stop');
    plant.partition('alarms').flush();
    await expectAll([logger], ['alarm']);
  });

  it('a waiting subscriber that unsubscribes delays nobody', async () => {
    const plant = held();
    const logger = plant.subscriber(['#']);
    const pump = plant.subscriber(['commands/pump']);
    plant.send('orders/1', 'order');
    await sendCommands(plant, 'start');
    plant.send('commands/pump', 'stop');
    plant.unsubscribe(logger, '#');
    await sendCommands(plant);
    expect(pump.payloads).toEqual(['start', 'stop']);
  });

  it('a subscriber that unsubscribes gets its earlier messages in order', async () => {
    const plant = held();
    const logger = plant.subscriber(['#']);
    plant.send('orders/1', 'order');
    plant.send('commands/pump', 'stop');
    plant.unsubscribe(logger, '#');
    await sendCommands(plant);
    plant.partition('orders').flush();
    await expectAll([logger], ['order', 'stop']);
  });

  it('a subscriber waits if that topic holds its first redirected record', async () => {
    const plant = held();
    const pump = plant.subscriber(['commands/pump']);
    await sendCommands(plant, 'start');
    void plant.hub.produce('orders', { value: 'redirected', headers: [['mqtt.topic', 'commands/pump']] });
    void plant.hub.mapping.redirects.add(plant.partition('orders').topicId, 'record', 'commands/pump');
    plant.hub.arrivals.advance();
    await sendCommands(plant, 'stop');
    plant.partition('orders').flush();
    await expectAll([pump], ['start', 'redirected', 'stop']);
  });
});
