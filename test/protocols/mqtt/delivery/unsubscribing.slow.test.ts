// UNSUBSCRIBE from a prompt client whose messages the hub has left to its own reader.
import { afterEach, describe, expect, it, vi } from 'vitest';
import { ALL_TOPICS } from '../../../../protocols/mapping/redirects.ts';
import { CatchUp } from '../../../../protocols/mqtt/delivery/catch-up.ts';
import { Dispatchers } from '../../../../protocols/mqtt/delivery/dispatchers.ts';
import type { FakeHub, FakePartition } from '../../../helpers/fake-mqtt-hub.ts';
import { subscribe } from '../../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../../helpers/raw-mqtt.ts';
import { untilTrue } from '../../../helpers/wait.ts';
import { useWorkClock } from '../../../helpers/work-turns.ts';
import { serve } from '../front-end-fixture.ts';

afterEach(() => vi.restoreAllMocks());

async function start() {
  const { hub, client } = await serve();
  hub.mapping.redirects.addMark(ALL_TOPICS, 'listed');
  const pump = await client(5);
  await subscribe(pump, 'commands/pump');
  const logger = await client(5, { will: { topic: 'wills/logger', payload: Buffer.from('lost') } });
  await subscribe(logger, { topic: '#', qos: 0 });
  return { hub, pump, logger };
}

async function unsubscribe(client: RawMqtt, filter: string): Promise<void> {
  const checks = vi.spyOn(Dispatchers.prototype, 'awaitHandOver');
  client.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: [filter] });
  await untilTrue(() => checks.mock.calls.length > 0);
}

async function payloadsUntilUnsuback({ clock }: FakeHub, { received }: RawMqtt): Promise<string[]> {
  await untilTrue(() => {
    clock.advance(1);
    return received.some(({ cmd }) => cmd === 'unsuback');
  });
  return received.flatMap((packet) => (packet.cmd === 'publish' ? String(packet.payload) : []));
}

it.each(['before', 'after'])(
  'delivers a stored burst if UNSUBSCRIBE arrives %s the hand-over',
  async (time) => {
    const { hub, logger } = await start();
    let nowMs = 0;
    useWorkClock(() => (nowMs += 10));
    const handOvers = vi.spyOn(CatchUp.prototype, 'handOver');
    const values = Array.from({ length: 20_000 }, (_, index) => String(index));
    await Promise.all(values.map((value) => hub.produce('commands', { value })));
    if (time === 'after') await untilTrue(() => handOvers.mock.calls.length > 0);
    await unsubscribe(logger, '#');
    expect(handOvers.mock.calls.length > 0).toBe(time === 'after');
    await untilTrue(() => logger.received.length >= values.length);
    expect((await payloadsUntilUnsuback(hub, logger)).join()).toBe(values.join());
  },
);

describe("UNSUBSCRIBE behind another topic's flush", () => {
  async function held() {
    const { hub, pump, logger } = await start();
    const flush = (topic: string) => (hub.topics.getOrCreate(topic).partitions[0] as FakePartition).flush();
    const { flushMode } = hub;
    hub.flushMode = 'manual';
    void hub.produce('orders', { value: 'order' });
    hub.arrivals.advance();
    void hub.produce('commands', { key: 'commands/pump', value: 'stop' });
    flush('commands');
    hub.flushMode = flushMode;
    await pump.expect('publish');
    await unsubscribe(logger, '#');
    return { hub, pump, logger, flush };
  }

  it('follows the earlier messages', async () => {
    const { hub, logger, flush } = await held();
    flush('orders');
    expect(await payloadsUntilUnsuback(hub, logger)).toEqual(['order', 'stop']);
  });

  it('is answered at once outside that scope, and otherwise after a second', async () => {
    const { hub, pump, logger, flush } = await held();
    await unsubscribe(pump, 'commands/pump');
    await pump.expect('unsuback');
    hub.clock.advance(1000);
    await logger.expect('unsuback');
    flush('orders');
  });

  it('does not hide a DISCONNECT that precedes a reset', async () => {
    const { hub, pump, logger, flush } = await held();
    const closes = vi.spyOn(CatchUp.prototype, 'close');
    logger.socket.setNoDelay(true);
    logger.send({ cmd: 'disconnect' });
    pump.send({ cmd: 'pingreq' });
    await pump.expect('pingresp');
    logger.socket.resetAndDestroy();
    await untilTrue(() => closes.mock.calls.length > 0);
    pump.send({ cmd: 'pingreq' });
    await pump.expect('pingresp');
    expect(hub.topics.get('wills')).toBeUndefined();
    flush('orders');
  });
});
