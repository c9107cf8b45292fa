// A publisher's order across partitions, on real storage.
import { expect, it, onTestFinished } from 'vitest';
import { startHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connect, publishPacket } from '../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../helpers/raw-mqtt.ts';
import { PERSISTENT } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';

const numbers = (from: number, to: number) => Array.from({ length: to - from }, (_, index) => from + index);

async function publish(client: RawMqtt, values: readonly number[]): Promise<void> {
  client.send(
    ...values.map((value) => publishPacket(`t${value % 5}/set`, { payload: `${value}`, messageId: 7 })),
  );
  for (const _value of values) await client.expect('puback');
}

async function receive(client: RawMqtt, count: number): Promise<number[]> {
  const values: number[] = [];
  while (values.length < count) {
    const { payload, messageId } = await client.expect('publish');
    client.send({ cmd: 'puback', messageId: messageId! });
    values.push(Number(payload));
  }
  return values;
}

it.each([
  ['with', ''],
  ['without', '[storage]\njournal_size = "0B"'],
])('holds live, from the backlog and after a restart %s the journal', async (_name, config) => {
  const directory = temporaryDirectory();
  let hub = await startHub(directory.path, config);
  onTestFinished(() => hub.stop().finally(directory.remove));
  const properties = { ...PERSISTENT.properties, receiveMaximum: 20 };
  const resume = (clientId: string) => connect(hub.mqttPort, { clientId, clean: false, properties });
  const [live, offline] = [await resume('live'), await resume('offline')];
  for (const client of [live, offline]) {
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '+/set', qos: 1 }] });
    await client.expect('suback');
  }
  offline.send({ cmd: 'disconnect' });
  await offline.end();
  await publish(await resume('publisher'), numbers(0, 60));
  expect(await receive(live, 60)).toEqual(numbers(0, 60));

  await hub.stop();
  hub = await startHub(directory.path, config);
  const publisher = await resume('publisher');
  const received = resume('offline').then((client) => receive(client, 160));
  for (let from = 60; from < 160; from += 10) await publish(publisher, numbers(from, from + 10));
  expect(await received).toEqual(numbers(0, 160));
});
