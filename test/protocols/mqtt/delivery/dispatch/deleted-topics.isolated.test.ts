// Creates and deletes hundreds of Kafka topics under `#` subscriptions. Other topics must lose no messages, and deleted
// partitions must be garbage collected.
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, expect, it } from 'vitest';
import type { Connected } from '../../../../helpers/mqtt-operations.ts';
import { publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { turns } from '../../../../helpers/turns.ts';
import type { Serving } from '../../front-end-fixture.ts';
import { serve } from '../../front-end-fixture.ts';
import { crash, leave, message, PERSISTENT, ping } from '../../sessions/persistence/sessions-fixture.ts';

const TOPICS = 1000;
const DELETED = 300;

/** Publishes once to each of `count` new topics and waits for the acknowledgements. */
async function publishToNewTopics(publisher: Connected, count = TOPICS): Promise<void> {
  for (let index = 0; index < count; index++) {
    publisher.send(publishPacket(`storm-${index}/x`, { payload: `${index}`, messageId: index + 1 }));
  }
  for (let index = 0; index < count; index++) {
    expect(await publisher.expect('puback')).toMatchObject({ messageId: index + 1 });
  }
}

async function receiveAll(client: Connected, count: number): Promise<string[]> {
  const topics: string[] = [];
  for (let index = 0; index < count; index++) {
    const packet = await message(client);
    topics.push(packet.topic);
    client.send({ cmd: 'puback', messageId: packet.messageId! });
  }
  return topics;
}

async function deleteAll({ hub }: Serving, count: number): Promise<void> {
  for (let index = 0; index < count; index++) await hub.topics.delete(`storm-${index}`);
}

const collectGarbage = (): void => {
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
};

async function advanceSeconds({ hub }: Serving, seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    hub.clock.advance(1000);
    await turns(3);
  }
}

describe('topics created in bulk', () => {
  it('deliver each message once to online and offline # subscribers', async () => {
    const broker = await serve();
    const offline = await broker.client(5, { clientId: 'away', ...PERSISTENT });
    await subscribe(offline, '#');
    await leave(offline);
    const [online, publisher] = [await broker.client(5), await broker.client(5)];
    await subscribe(online, '#');
    await publishToNewTopics(publisher);
    const expected = Array.from({ length: TOPICS }, (_, index) => `storm-${index}/x`).sort();
    expect((await receiveAll(online, TOPICS)).sort()).toEqual(expected);
    const resumed = await broker.client(5, { clientId: 'away', ...PERSISTENT });
    expect((await receiveAll(resumed, TOPICS)).sort()).toEqual(expected);
    await ping(resumed);
    await ping(online);
  });

  it('can be deleted without leaking memory or affecting other topics', async () => {
    const broker = await serve();
    const { hub } = broker;
    await hub.produce('stays', { value: 'before' });
    const options = { clientId: 'away', ...PERSISTENT };
    const offline = await broker.client(5, options);
    await subscribe(offline, '#');
    await leave(offline);
    const slow = await broker.client(5, {
      clientId: 'slow',
      ...PERSISTENT,
      properties: { ...PERSISTENT.properties, receiveMaximum: 1 },
    });
    await subscribe(slow, '#');
    const [online, publisher] = [
      await broker.client(5, { clientId: 'here', ...PERSISTENT }),
      await broker.client(5, { clientId: 'publisher', ...PERSISTENT }),
    ];
    await subscribe(online, '#');
    await publishToNewTopics(publisher, DELETED);
    publisher.send(publishPacket('storm-7/x', { payload: 'exactly once', qos: 2, messageId: 9 }));
    await publisher.expect('pubrec');
    publisher.send({ cmd: 'pubrel', messageId: 9 });
    await publisher.expect('pubcomp');
    await receiveAll(online, DELETED + 1);
    const inFlight = await message(slow);
    await hub.produce('stays', { value: 'meanwhile' });
    await receiveAll(online, 1);
    const deleted = hub.topics
      .list()
      .filter(({ name }) => name.startsWith('storm-'))
      .flatMap(({ partitions }) => partitions.map((partition) => new WeakRef(partition)));
    expect(deleted).toHaveLength(DELETED);
    await deleteAll(broker, DELETED);
    slow.send({ cmd: 'puback', messageId: inFlight.messageId! });
    expect(`${(await message(slow)).payload}`).toBe('meanwhile');
    await hub.produce('stays', { value: 'after' });
    expect(await receiveAll(online, 1)).toEqual(['stays']);
    const resumed = await broker.client(5, options);
    expect(await receiveAll(resumed, 2)).toEqual(['stays', 'stays']);
    // Let the periodic checkpoints drop the deleted partitions.
    await advanceSeconds(broker, 75);
    await hub.produce('stays', { value: 'and after' });
    await advanceSeconds(broker, 75);
    collectGarbage();
    const reachable = deleted.filter((partition) => partition.deref() !== undefined);
    // Each reader still references the last partition it read.
    expect(reachable.length).toBeLessThan(5);
  });

  it('can be deleted before a crash without breaking session recovery', async () => {
    const broker = await serve();
    const publisher = await broker.client(5);
    await publishToNewTopics(publisher, 100);
    const client = await broker.client(5, { clientId: 'one', ...PERSISTENT });
    await subscribe(client, '#');
    await broker.hub.produce('storm-3', { value: 'in flight' });
    await message(client);
    await deleteAll(broker, 90);
    const connect = await crash(broker);
    await broker.hub.produce('storm-95', { value: 'left' });
    const resumed = await connect('one');
    expect(`${(await message(resumed)).payload}`).toBe('left');
    await ping(resumed);
  });
});
