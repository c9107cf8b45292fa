// A greedy user against the limits on what MQTT connections buffer.
import { expect, it } from 'vitest';
import { type LimitedHub, MIB } from './harness/limited-hub.ts';
import { connectMany, encode, MqttSocket, QUOTA_EXCEEDED, times } from './harness/mqtt-socket.ts';
import { assertOthersServed } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

const PUBLISH = { cmd: 'publish', qos: 0, retain: false, dup: false } as const;

async function expectLargeMessagesFlow(hub: LimitedHub): Promise<void> {
  const ordinary = await MqttSocket.connect(hub, 'ordinary');
  await ordinary.subscribe(['ordinary/large']);
  ordinary.send({ ...PUBLISH, topic: 'ordinary/large', payload: Buffer.alloc(900_000) });
  expect((await ordinary.next('publish'))?.payload).toHaveLength(900_000);
  await assertOthersServed(hub);
}

async function sendFromEach(clients: readonly MqttSocket[], bytes: Buffer): Promise<void> {
  for (const { socket } of clients) await new Promise((resolve) => socket.write(bytes, resolve));
}

it('disconnects clients that hold 1,200 incomplete packets of 1 MB', async () => {
  const hub = await startLimitedHub();
  const clients = await connectMany(hub, 1200);
  await sendFromEach(
    clients,
    encode({ ...PUBLISH, topic: 'greedy/a', payload: Buffer.alloc(1_000_000) }).subarray(0, -1),
  );
  expect(await clients[0]!.next('disconnect')).toMatchObject({ reasonCode: QUOTA_EXCEEDED });
  await expectLargeMessagesFlow(hub);
});

it('disconnects clients whose topic aliases hold 2 MB each', async () => {
  const hub = await startLimitedHub();
  const clients = await connectMany(hub, 100);
  const aliases = times(32, (index) =>
    encode({
      ...PUBLISH,
      topic: `greedy/${'x'.repeat(60_000)}`,
      payload: '',
      properties: { topicAlias: index + 1 },
    }),
  );
  await sendFromEach(clients, Buffer.concat(aliases));
  expect(await Promise.race(clients.map((client) => client.next('disconnect')))).toMatchObject({
    reasonCode: QUOTA_EXCEEDED,
  });
  await expectLargeMessagesFlow(hub);
});

it('leaves messages in the log for clients that do not read, and delivers them once they do', async () => {
  const hub = await startLimitedHub(
    '[mqtt]\nmax_packet_size = "16MiB"\n[topics.config]\n"max.message.bytes" = 16777216',
  );
  const publisher = await MqttSocket.connect(hub, 'greedy');
  await publisher.publish(
    times(6, (index) => `greedy/${index}`),
    Buffer.alloc(12 * MIB),
  );
  const clients = await connectMany(hub, 100);
  for (const client of clients) {
    await client.subscribe(['$replay/earliest/greedy/#']);
    client.socket.pause();
  }
  await expectLargeMessagesFlow(hub);
  const last = clients.pop()!;
  for (const { socket } of clients) socket.destroy();
  last.socket.resume();
  expect((await last.next('publish'))?.topic).toBe('greedy/0');
  hub.assertSurvived();
});
