// UNSUBSCRIBE from a client that has yet to receive stored messages.
import { afterEach, describe, expect, it, vi } from 'vitest';
import { ALL_TOPICS } from '../../../../../protocols/mapping/redirects.ts';
import { Queues } from '../../../../../protocols/mqtt/delivery/backlog/queues.ts';
import { CatchUp } from '../../../../../protocols/mqtt/delivery/dispatch/catch-up.ts';
import { Outcomes } from '../../../../../protocols/mqtt/sessions/outcomes/outcomes.ts';
import type { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import { subscribe } from '../../../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { useWorkClock } from '../../../../helpers/work-turns.ts';
import { serve } from '../../front-end-fixture.ts';

afterEach(() => vi.restoreAllMocks());

async function start() {
  const { hub, client } = await serve();
  hub.mapping.redirects.addMark(ALL_TOPICS, 'listed');
  const pump = await client(5);
  await subscribe(pump, 'commands/pump');
  const logger = await client(5);
  await subscribe(logger, { topic: '#', qos: 0 });
  return { hub, client, pump, logger };
}

async function unsubscribe(client: RawMqtt, filter: string): Promise<void> {
  client.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: [filter] });
  await client.until(() => client.received.some(({ cmd }) => cmd === 'unsuback'));
}

/** Acknowledges `count` messages, and returns their payloads. */
async function receive(client: RawMqtt, count: number): Promise<string[]> {
  const payloads: string[] = [];
  while (payloads.length < count) {
    await client.until(() => client.received.length > 0);
    for (const packet of client.received.splice(0)) {
      if (packet.cmd !== 'publish') continue;
      payloads.push(String(packet.payload));
      if (packet.qos > 0) client.send({ cmd: 'puback', messageId: packet.messageId! });
    }
  }
  return payloads;
}

function watchDrops(): () => number {
  const records = vi.spyOn(Outcomes.prototype, 'record');
  return () => records.mock.calls.filter(([, outcome]) => outcome === 'unsubscribed').length;
}

const numbers = (count: number) => Array.from({ length: count }, (_, index) => String(index));
const ONE_AT_A_TIME = { properties: { receiveMaximum: 1 } };

it.each(['before', 'after'])(
  'delivers a stored burst if UNSUBSCRIBE arrives %s the hand-over',
  async (time) => {
    const { hub, logger } = await start();
    let nowMs = 0;
    useWorkClock(() => (nowMs += 10));
    const handOvers = vi.spyOn(CatchUp.prototype, 'handOver');
    const values = numbers(20_000);
    await Promise.all(values.map((value) => hub.produce('commands', { value })));
    if (time === 'after') await untilTrue(() => handOvers.mock.calls.length > 0);
    await unsubscribe(logger, '#');
    expect(handOvers.mock.calls.length > 0).toBe(time === 'after');
    expect((await receive(logger, values.length)).join()).toBe(values.join());
  },
);

it('records every message that a slow client leaves behind, including the undispatched ones', async () => {
  const { hub, client } = await serve();
  const slow = await client(5, ONE_AT_A_TIME);
  await subscribe(slow, 'commands');
  const produce = (count: number) =>
    Promise.all(numbers(count).map((value) => hub.produce('commands', { value })));
  await produce(2);
  await slow.expect('publish');
  const dropCount = watchDrops();
  let nowMs = 0;
  useWorkClock(() => (nowMs += 10));
  await produce(3000);
  await unsubscribe(slow, 'commands');
  slow.send({ cmd: 'disconnect' });
  await untilTrue(() => dropCount() === 3001);
});

it('answers the next UNSUBSCRIBE while the backlog of an ended replay is still being recorded', async () => {
  const { hub, client } = await serve();
  const slow = await client(5, ONE_AT_A_TIME);
  for (const value of numbers(2)) await hub.produce('commands', { value });
  await subscribe(slow, '$replay/earliest/commands', 'alarms');
  await slow.expect('publish');
  for (const value of numbers(2)) await hub.produce('commands', { value });
  const dropCount = watchDrops();
  const { visit } = Queues.prototype;
  let release: (() => void) | undefined;
  vi.spyOn(Queues.prototype, 'visit').mockImplementation(async function (this: Queues, ...scan) {
    await new Promise<void>((resolve) => {
      release = resolve;
    });
    return visit.apply(this, scan);
  });
  await unsubscribe(slow, 'commands');
  await slow.expect('unsuback');
  await untilTrue(() => release !== undefined);
  hub.clock.advance(1000);
  await unsubscribe(slow, 'alarms');
  release!();
  await untilTrue(() => dropCount() === 2);
});

describe("UNSUBSCRIBE behind another topic's flush", () => {
  async function held() {
    const { hub, client, pump } = await start();
    const screen = await client(5, ONE_AT_A_TIME);
    await subscribe(screen, '#', 'alarms');
    const flush = (topic: string) => (hub.topics.getOrCreate(topic).partitions[0] as FakePartition).flush();
    const send = (key: string, value: string) => {
      const topic = key.split('/')[0]!;
      hub.arrivals.advance();
      void hub.produce(topic, { key, value });
      if (topic !== 'orders') flush(topic);
    };
    hub.flushMode = 'manual';
    send('orders', 'order');
    send('commands/pump', 'stop');
    await pump.expect('publish');
    return { hub, screen, send, flush, dropCount: watchDrops() };
  }

  it.each(['a long wait', 'a full window'])(
    'loses no earlier message after %s, and gets no later one',
    async (cause) => {
      const { hub, screen, send, flush, dropCount } = await held();
      if (cause === 'a full window') {
        flush('orders');
        await screen.until(() => screen.received.length > 0);
      }
      await unsubscribe(screen, '#');
      send('commands/pump', 'late');
      send('alarms', 'alarm');
      hub.clock.advance(3000);
      flush('orders');
      expect(await receive(screen, 3)).toEqual(['order', 'stop', 'alarm']);
      expect(dropCount()).toBe(0);
    },
  );

  it('records the unsent messages when the connection ends', async () => {
    const { screen, flush, dropCount } = await held();
    await unsubscribe(screen, '#');
    screen.send({ cmd: 'disconnect' });
    await untilTrue(() => dropCount() === 1);
    flush('orders');
  });
});
