// The lagging recipients of the same records decode them once, and take turns.
import { afterEach, describe, expect, it, vi } from 'vitest';
import { SharedBlock } from '../../../../../protocols/mqtt/delivery/backlog/shared-block.ts';
import { SHARED_BYTES_MAX } from '../../../../../protocols/mqtt/delivery/backlog/shared-blocks.ts';
import { Bursts } from '../../../../../protocols/mqtt/delivery/dispatch/bursts.ts';
import { CatchUp } from '../../../../../protocols/mqtt/delivery/dispatch/catch-up.ts';
import { Session } from '../../../../../protocols/mqtt/sessions/live/session.ts';
import { countDecodedRecords } from '../../../../helpers/decoded-records.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { useWorkClock } from '../../../../helpers/work-turns.ts';
import { type ClientOptions, type FakeClient, OUTPUT_BYTES_MAX, settle } from './delivery-fixture.ts';
import { close, expectAll, numbers, Plant } from './plant.ts';

afterEach(() => vi.restoreAllMocks());

/** Slices then depend on the deliveries, and not on the machine. */
function createPlant(): Plant {
  const plant = new Plant();
  useWorkClock(() => plant.counters.messagesDelivered / 1000);
  return plant;
}

describe('the number of decoded records', () => {
  it.each([
    { name: 'QoS 0', qos: 0, inflightMax: 1000, groups: 1 },
    { name: 'QoS 1 with small windows', qos: 1, inflightMax: 20, groups: 1 },
    { name: 'three groups', qos: 0, inflightMax: 1000, groups: 3 },
  ] as const)('does not grow with the recipients of a burst: $name', async ({ qos, inflightMax, groups }) => {
    const payloads = numbers(1500);
    const decoded = countDecodedRecords('feed');
    for (const size of [24, 72]) {
      const earlierCount = decoded();
      const plant = createPlant();
      plant.subscriber(['feed/idle']);
      const fleets = numbers(groups).map((group) => plant.fleet(size, `feed/${group}/#`, { inflightMax }));
      for (const [index, payload] of payloads.entries())
        plant.send(`feed/${index % groups}/${index % 10}`, payload, { qos, partition: index % 2 });
      await untilTrue(() => plant.dispatchers.lagging.size > 0);
      for (const [group, fleet] of fleets.entries())
        await expectAll(
          fleet,
          payloads.filter((_, index) => index % groups === group),
        );
      // Once by the dispatcher, and once for the recipients.
      expect(decoded() - earlierCount).toBeLessThan(2.2 * payloads.length);
      expect(plant.dispatchers.lagging.size).toBe(0);
    }
  });

  it('does not grow with the recipients that wait for another topic', async () => {
    const decoded = countDecodedRecords('feed');
    const decodedFor = async (size: number) => {
      const earlierCount = decoded();
      const plant = createPlant();
      plant.hub.flushMode = 'manual';
      plant.subscriber(['feed/idle']);
      const fleet = numbers(size).map(() => plant.subscriber(['feed/all', 'orders/1']));
      plant.send('orders/2', 'unflushed');
      for (const payload of numbers(200)) plant.send('feed/all', payload);
      plant.partition('feed').flush();
      await untilTrue(() => plant.dispatchers.lagging.size === size);
      plant.partition('orders').flush();
      await expectAll(fleet, numbers(200));
      return decoded() - earlierCount;
    };
    expect(await decodedFor(50)).toBeLessThan(1.1 * (await decodedFor(5)));
  });
});

it.each(['shared blocks', 'their own readers'])(
  'recipients with %s all start before any is far ahead',
  async (way) => {
    if (way === 'their own readers') vi.spyOn(CatchUp.prototype, 'shareReads').mockReturnValue();
    const plant = createPlant();
    plant.subscriber(['feed/idle']);
    const fleet = plant.fleet(12, 'feed/all');
    for (const { session } of fleet) session.lag!.pause();
    for (let index = 0; index < 6000; index++) {
      plant.send('feed/all', 'x'.repeat(64), { qos: 0 });
      if (index % 200 === 199) plant.partition('feed').flush();
    }
    await untilTrue(() => plant.dispatchers.sourceOf(plant.partition('feed'))!.position === 6000);
    for (const { session } of fleet) session.lag!.start();
    await untilTrue(() => fleet.every(({ session }) => session.delivered > 0));
    expect(Math.max(...fleet.map(({ session }) => session.delivered))).toBeLessThan(3000);
    close(fleet);
  },
);

it('recipients far behind a steady feed use large blocks, although another has taken each record singly', async () => {
  const plant = createPlant();
  const others = plant.fleet(7, 'feed/all');
  const leader = plant.subscriber(['feed/all']);
  for (const { session } of others) session.lag!.pause();
  const entries = vi.spyOn(SharedBlock.prototype, 'select');
  for (const payload of numbers(40)) {
    leader.session.lag!.pause();
    plant.send('feed/all', payload);
    await untilTrue(() => plant.dispatchers.lagging.has(leader.session));
    leader.session.lag!.start();
    await untilTrue(
      () => leader.payloads.includes(payload) && !plant.dispatchers.lagging.has(leader.session),
    );
  }
  expect(entries.mock.calls.length).toBe(40);
  for (const { session } of others) session.lag!.start();
  await expectAll(others, numbers(40));
  expect(entries.mock.calls.length).toBeLessThanOrEqual(40 + others.length);
});

describe('a recipient that has caught up with a burst', () => {
  it('takes its next turn after those that still wait for the hub', async () => {
    const plant = createPlant();
    const fleet = plant.fleet(300, 'feed/all', { inflightMax: 1000 });
    const countWith = (length: number) => fleet.filter(({ packets }) => packets.length >= length).length;
    for (const payload of numbers(200)) plant.send('feed/all', payload);
    await untilTrue(() => countWith(200) > 0);
    plant.send('feed/all', '200');
    const first = fleet.find(({ packets }) => packets.length === 200)!;
    expect(countWith(200)).toBeLessThan(100);
    await untilTrue(() => first.packets.length === 201);
    expect(countWith(200)).toBeGreaterThan(250);
    await expectAll(fleet, numbers(201));
    await untilTrue(() => plant.dispatchers.lagging.size === 0);
  });

  it('stays live while the others can take only five messages each', async () => {
    const plant = createPlant();
    const fleet = plant.fleet(100, 'feed/all', { inflightMax: 5 });
    for (const client of fleet) client.acknowledges = false;
    for (const payload of numbers(200)) plant.send('feed/all', payload);
    const source = plant.dispatchers.sourceOf(plant.partition('feed'))!;
    const isUnfinishedAt = (qos) =>
      Bursts.isUnfinished(
        fleet.map(({ session }) => ({ subscriber: session, qos })),
        source,
      );
    await untilTrue(() => source.position === 200 && fleet.every(({ packets }) => packets.length === 5));
    for (const client of fleet) client.acknowledge();
    // The window does not limit QoS 0.
    expect([isUnfinishedAt(0), isUnfinishedAt(1)]).toEqual([true, false]);
    close(fleet);
  });

  it.each([
    [1, false],
    [8, true],
  ])('in a group of 10,000 that are each owed %i messages, is handed over again: %s', (owed, expected) => {
    const recipients = Array(10_000).fill({ subscriber: { lag: { owedOfBurst: () => owed } } });
    expect(Bursts.isUnfinished(recipients, undefined)).toBe(expected);
  });

  it('stays live while the others wait for their clients', async () => {
    const plant = createPlant();
    const prompt = plant.subscriber(['feed/all']);
    const stalled = plant.fleet(100, 'feed/all', { inflightMax: 10 });
    for (const client of stalled) client.acknowledges = false;
    for (const payload of numbers(200)) plant.send('feed/all', payload);
    await expectAll([prompt], numbers(200));
    await expectAll(stalled, numbers(10));
    const recipients = stalled.map(({ session }) => ({ subscriber: session, qos: 1 }));
    expect(stalled.every(({ session }) => session.lag!.isHandedOver)).toBe(true);
    expect(Bursts.isUnfinished(recipients, plant.dispatchers.sourceOf(plant.partition('feed'))!)).toBe(false);
    close(stalled);
  });
});

describe('a burst at QoS 0', () => {
  const COUNT = 2400;

  function burst() {
    const plant = createPlant();
    plant.subscriber(['idle', 'feed/idle/1']);
    const screen = (options: ClientOptions, subscription = {}, clientId = 'screen') => {
      const client = plant.client(clientId, options);
      plant.subscribe(client, 'feed/+', { qos: 0, ...subscription });
      return client;
    };
    const screens = [
      screen({ version: 4 }),
      screen({ version: 5 }),
      screen({}),
      screen({ topicAliasMaximum: 2 }),
      screen({ packetBytesMax: 14 }),
      screen({}, { identifier: 3 }),
      screen({}, { retainAsPublished: true }),
      screen({}, { noLocal: true }, 'publisher'),
    ];
    plant.subscriber(['feed/1']);
    for (const [index, payload] of numbers(COUNT).entries())
      plant.send(`feed/${index % 3}`, payload, {
        partition: index % 50 === 0 ? 1 : 0,
        retain: index % 7 === 0,
      });
    return { plant, screens };
  }

  it('gives each client the packets and counts of live delivery, mostly in runs', async () => {
    const receive = async () => {
      const { plant, screens } = burst();
      await untilTrue(() => screens[0]!.packets.length === COUNT && plant.dispatchers.lagging.size === 0);
      await settle();
      const results = screens.map(
        ({ packets, session }) => `${session.delivered} ${JSON.stringify(packets)}`,
      );
      return { results, counters: plant.counters };
    };
    const runs = vi.spyOn(Session.prototype, 'deliverRun');
    const handedOver = await receive();
    expect(runs.mock.calls.reduce((sum, [{ count }]) => sum + count, 0)).toBeGreaterThan(2 * COUNT);
    vi.spyOn(Bursts, 'isPossible').mockReturnValue(false);
    expect(handedOver).toEqual(await receive());
  });

  it('ends with the present run when the rules deny it', async () => {
    const { plant, screens } = burst();
    const { deliverRun } = Session.prototype;
    const delivered = () => screens.map(({ session }) => session.delivered);
    let allowed: number[] | undefined;
    vi.spyOn(Session.prototype, 'deliverRun').mockImplementationOnce(function (this: Session, run) {
      deliverRun.call(this, run);
      plant.hub.denied.add('read feed');
      allowed = delivered();
    });
    await untilTrue(() => allowed !== undefined && plant.dispatchers.lagging.size === 0);
    await settle();
    expect(screens.map(({ packets }) => packets.length)).toEqual(allowed);
  });

  it('keeps the output of a stalled client within its limit, and does not wait for it', async () => {
    const plant = createPlant();
    plant.subscriber(['feed/idle']);
    const [stalled, ...others] = plant.fleet(8, 'feed/all');
    stalled!.stalled = true;
    const payloads = numbers(COUNT).map((payload) => payload.padEnd(100));
    for (const payload of payloads) plant.send('feed/all', payload, { qos: 0 });
    await expectAll(others, payloads);
    expect(stalled!.waitingMax).toBeLessThanOrEqual(OUTPUT_BYTES_MAX);
    stalled!.stalled = false;
    await expectAll([stalled!], payloads);
  });
});

describe('a recipient that is blocked inside a shared block', () => {
  const COUNT = 300;

  async function blocked(send = (plant: Plant, payload: string) => plant.send('feed/all', payload)) {
    const plant = createPlant();
    const fleet = plant.fleet(6, 'feed/all', { inflightMax: 10 });
    const client = fleet.pop()!;
    const entries = vi.spyOn(SharedBlock.prototype, 'select');
    client.acknowledges = false;
    for (const payload of numbers(COUNT)) {
      send(plant, payload);
      plant.send('feed/other', 'old');
    }
    await untilTrue(() => fleet.every(({ packets }) => packets.length === COUNT));
    client.acknowledge();
    await untilTrue(() => client.packets.length === 20);
    expect(entries.mock.calls.some(([session]) => session === client.session)).toBe(true);
    return { plant, client };
  }

  async function finish(plant: Plant, client: FakeClient): Promise<string[]> {
    client.resumeAcknowledging();
    await untilTrue(() => plant.dispatchers.lagging.size === 0);
    await settle();
    return client.payloads;
  }

  it('gets only the later messages of a new subscription', async () => {
    const { plant, client } = await blocked();
    plant.subscribe(client, 'feed/other');
    plant.send('feed/other', 'new');
    expect(await finish(plant, client)).toEqual([...numbers(COUNT), 'new']);
  });

  it('gets only the earlier messages of an ended subscription', async () => {
    const { plant, client } = await blocked();
    plant.unsubscribe(client, 'feed/all');
    plant.send('feed/all', 'new');
    expect(await finish(plant, client)).toEqual(numbers(COUNT));
  });

  it('gets the rest with the options of a replaced subscription', async () => {
    const { plant, client } = await blocked();
    plant.subscribe(client, 'feed/all', { identifier: 7 });
    expect(await finish(plant, client)).toEqual(numbers(COUNT));
    expect(client.publishes[20]!.properties?.subscriptionIdentifier).toBe(7);
  });

  it('gets nothing more once the rules deny it', async () => {
    const { plant, client } = await blocked();
    plant.hub.denied.add('read feed');
    expect(await finish(plant, client)).toEqual(numbers(20));
  });

  it('gets no message that has expired since, and the remaining lifetime of the others', async () => {
    const { plant, client } = await blocked(({ hub }, value) => {
      void hub.produce('feed', {
        key: 'feed/all',
        value,
        headers: [['mqtt.expiry', value === '21' ? '60' : '1']],
      });
    });
    plant.hub.clock.advance(1500);
    expect(await finish(plant, client)).toEqual([...numbers(20), '21']);
    expect(client.publishes[20]!.properties?.messageExpiryInterval).toBe(59);
  });

  it('gets the rest after the idle blocks have been freed', async () => {
    const { plant, client } = await blocked();
    const evictions = vi.spyOn(SharedBlock.prototype, 'evict');
    for (let second = 0; second < 5; second++) plant.hub.clock.advance(1000);
    expect(evictions).toHaveBeenCalled();
    expect(await finish(plant, client)).toEqual(numbers(COUNT));
  });

  it('gets the rest after a larger burst has evicted its block', async () => {
    const { plant, client } = await blocked();
    const evictions = vi.spyOn(SharedBlock.prototype, 'evict');
    const others = plant.fleet(4, 'files/all');
    for (const { session } of others) {
      vi.spyOn(session, 'deliver').mockReturnValue(true);
      session.lag!.pause();
    }
    for (let index = 0; index < 64; index++) plant.send('files/all', Buffer.alloc(SHARED_BYTES_MAX / 64));
    await untilTrue(() => plant.dispatchers.sourceOf(plant.partition('files'))!.position === 64);
    for (const { session } of others) session.lag!.start();
    await untilTrue(() => evictions.mock.calls.length > 0);
    expect(await finish(plant, client)).toEqual(numbers(COUNT));
  });
});
