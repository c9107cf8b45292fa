// Uses a real log, because the fake one has a batch for each record.
import { expect, it, onTestFinished, vi } from 'vitest';
import { inProcessPrincipal } from '../../../../../protocols/access/principals.ts';
import { nextSlice } from '../../../../../storage/base/scheduler.ts';
import { kafkajs } from '../../../../helpers/kafka-clients.ts';
import { type Connected, connect, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { listener } from '../../server/security/fixture.ts';
import { leave, PERSISTENT } from '../../sessions/persistence/sessions-fixture.ts';

const TOPICS = ['a', 'b'];
const BATCH = Array.from({ length: 100 }, (_, index) => index);

async function receiveAll(client: Connected): Promise<string[]> {
  const messages: string[] = [];
  while (messages.length < 4 * BATCH.length) {
    const { topic, messageId, payload } = await client.expect('publish');
    messages.push(`${topic} ${messageId} ${payload}`);
  }
  return messages;
}

async function leaveWithMessagesInFlight(kind: string) {
  const { hub, broker, port, stop } = await startSecureHub(
    `topics.partitions = 1\n${listener('mqtt', '')}\n${listener('kafka', '', 'kafka')}\n[[topic]]\nname = "a"\n[[topic]]\nname = "b"`,
  );
  onTestFinished(async () => void (await stop()));
  const logIn = (limits = {}) =>
    connect(port('mqtt'), {
      clientId: 'pump',
      ...PERSISTENT,
      properties: { ...PERSISTENT.properties, ...limits },
    });
  const first = await logIn();
  await subscribe(first, 'a/#', 'b/#');
  const publish = async (topic: string, payload: Buffer) =>
    expect(
      await broker.messaging!.publisher.publish(inProcessPrincipal(''), {
        topic,
        payload,
        qos: 1,
        retain: false,
        userProperties: [],
      }),
    ).not.toMatchObject({ refused: expect.anything() });
  for (const round of [1, 2]) {
    const values = BATCH.map((index) => Buffer.from(`${round}-${index}`));
    const records = values.map((value) => ({ key: null, value, headers: [] }));
    if (kind === 'Kafka batches')
      for (const topic of TOPICS) await kafkajs.produce(port('kafka'), topic, records);
    else await Promise.all(values.flatMap((value) => TOPICS.map((topic) => publish(topic, value))));
  }
  const sent = await receiveAll(first);
  await leave(first);

  const reads = TOPICS.map((name) => vi.spyOn(hub.topics.get(name)!.partitions[0]!, 'read'));
  // Only resends read a single batch.
  const countReads = () =>
    reads.map(({ mock }) => mock.calls.filter(([{ maxBytes }]) => maxBytes === 1).length);
  return { logIn, sent, countReads };
}

it.each(['Kafka batches', 'interleaved publishes'])('reads each batch once to resend %s', async (kind) => {
  const { logIn, sent, countReads } = await leaveWithMessagesInFlight(kind);
  const second = await logIn();
  expect(await receiveAll(second)).toEqual(sent);
  expect(countReads()).toEqual([2, 2]);
  await leave(second);
});

it("does not keep a batch while the client's window is full", async () => {
  const { logIn, sent, countReads } = await leaveWithMessagesInFlight('Kafka batches');
  const second = await logIn({ receiveMaximum: 1 });
  const first = await second.expect('publish');
  // The second resend may be waiting for its turn, and not yet for the window.
  await nextSlice('backlog');
  expect(countReads()).toEqual([1, 0]);
  second.send({ cmd: 'puback', messageId: first.messageId });
  const { topic, messageId, payload } = await second.expect('publish');
  expect(`${topic} ${messageId} ${payload}`).toBe(sent[1]);
  expect(countReads()).toEqual([2, 0]);
  await leave(second);
});
