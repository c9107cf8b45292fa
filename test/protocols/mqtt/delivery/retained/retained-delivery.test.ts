// The retained messages that a client receives when its connection ends in the middle of them.
import { afterEach, describe, expect, it, vi } from 'vitest';
import { PendingRetained } from '../../../../../protocols/mqtt/delivery/retained/pending-retained.ts';
import { RetainedMessages } from '../../../../../protocols/mqtt/delivery/retained/retained-messages.ts';
import { type Connected, publish, publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';
import { leave, message, PERSISTENT, ping, roundTrip } from '../../sessions/persistence/sessions-fixture.ts';

const TOPICS = Array.from({ length: 100 }, (_, number) => `a/${number}`);
const WINDOW = 10;

afterEach(() => vi.restoreAllMocks());

/** Returns the topics and payloads of the next messages, without acknowledging them. */
async function receive(client: Connected, count: number): Promise<string[]> {
  const received: string[] = [];
  while (received.length < count) {
    const { topic, payload } = await message(client);
    received.push(`${topic} ${payload}`);
  }
  await ping(client);
  return received;
}

describe.each([
  ['cached', {}],
  ['on disk', { retainedCacheCountMax: 1 }],
])('with the messages %s', (_label, options) => {
  async function interrupt() {
    const broker = await serve(options);
    const connect = (receiveMaximum = 1000) =>
      broker.client(5, {
        clientId: 'one',
        clean: false,
        properties: { ...PERSISTENT.properties, receiveMaximum },
      });
    const publisher = await broker.client(5);
    publisher.send(
      ...TOPICS.map((topic, index) =>
        publishPacket(topic, { payload: 'old', retain: true, messageId: index + 1 }),
      ),
    );
    for (const _ of TOPICS) await publisher.expect('puback');
    const client = await connect(WINDOW);
    await subscribe(client, '#');
    const sent = await receive(client, WINDOW);
    await leave(client);
    return { broker, connect, publisher, sent };
  }

  it('keeps no payloads for an offline client', async () => {
    const save = vi.spyOn(PendingRetained.prototype, 'save');
    await interrupt();
    const [work] = await save.mock.calls[0]![1];
    expect(work!.unsent.length).toBeGreaterThan(0);
    for (const unsent of work!.unsent) expect(Object.keys(unsent)).toEqual(['topic', 'version']);
  });

  it('sends the rest once, and reads it in bounded batches', async () => {
    const { connect } = await interrupt();
    const { read } = RetainedMessages.prototype;
    const reads = { running: 0, peak: 0 };
    vi.spyOn(RetainedMessages.prototype, 'read').mockImplementation(function (this: RetainedMessages, topic) {
      reads.peak = Math.max(reads.peak, ++reads.running);
      return read.call(this, topic).finally(() => reads.running--);
    });
    const received = await receive(await connect(), TOPICS.length);
    expect(received.sort()).toEqual(TOPICS.map((topic) => `${topic} old`).sort());
    expect(reads.peak).toBeGreaterThan(0);
    expect(reads.peak).toBeLessThanOrEqual(16);
  });

  it('sends only the new value of a message that was replaced meanwhile', async () => {
    const { connect, publisher, sent } = await interrupt();
    const topic = TOPICS.find((each) => !sent.includes(`${each} old`))!;
    await publish(publisher, topic, { payload: 'new', retain: true });
    const received = await receive(await connect(), TOPICS.length);
    expect(received.filter((each) => each.startsWith(`${topic} `))).toEqual([`${topic} new`]);
  });

  it.each([false, true])('sends the rest after slow resends (another reconnect: %s)', async (reconnects) => {
    const { broker, connect, publisher, sent } = await interrupt();
    const read = vi
      .spyOn(broker.hub.topics.getOrCreate('a').partitions[0], 'read')
      .mockResolvedValue({ refused: 'not-leader', message: 'unreadable' });
    let client = await connect();
    await untilTrue(() => read.mock.calls.length > 0);
    // Another client's delivery takes as many turns as this one would need.
    await subscribe(publisher, { topic: '#', qos: 0 });
    await receive(publisher, TOPICS.length);
    await roundTrip(client);
    read.mockRestore();
    if (reconnects) client = await leave(client).then(() => connect());
    broker.hub.clock.advance(500);
    expect((await receive(client, TOPICS.length)).slice(0, WINDOW)).toEqual(sent);
  });
});
