// What a hub refuses, keeps serving and reports while its memory is short.
import { expect, it, vi } from 'vitest';
import { ERROR_CODES } from '../../protocols/kafka/error-codes.ts';
import { EncodedRangeCache } from '../../protocols/kafka/fetch/encoded-range-cache.ts';
import { SHORT_MEMORY_CONNECTIONS } from '../../protocols/net/connection-slots.ts';
import { BufferPool } from '../../storage/base/buffer-pool.ts';
import { KafkaSocket } from '../helpers/kafka-socket.ts';
import { publishPacket } from '../helpers/mqtt-operations.ts';
import { rawMqtt } from '../helpers/raw-mqtt.ts';
import { api } from '../protocols/kafka/kafka-requests.ts';
import { start, subscribe } from './queue-fixture.ts';

it('refuses new state and connections, serves existing state, and recovers', async () => {
  const { current, connect, http, clock } = await start();
  const { pressure } = current().broker.hub.memory;
  const device = await connect('device');
  const kafka = await KafkaSocket.connect(current().kafkaPort);
  const use = async (name: string) => {
    const producer = await kafka.request(api.initProducerId, 1, {
      transactionalId: name,
      transactionTimeoutMs: 60_000,
    });
    const { topics } = await kafka.request(api.offsetCommit, 5, {
      groupId: name,
      memberId: '',
      generationIdOrMemberEpoch: -1,
      topics: [
        { name: 'status', partitions: [{ partitionIndex: 0, committedOffset: 0, committedMetadata: '' }] },
      ],
    });
    return [producer.errorCode, topics[0]!.partitions[0]!.errorCode];
  };
  const problems = async () =>
    JSON.stringify(await http('GET', 'problems')).match(
      /memory-short|memory-tight|publishes-waiting|connections-refused/g,
    );
  const retain = (name: string) =>
    device.send(publishPacket(`status/${name}`, { qos: 1, messageId: 1, retain: true, payload: 'on' }));
  pressure.isTight = true;
  expect(await problems()).toEqual(['memory-tight']);
  retain('old');
  await device.expect('puback');
  await use('old');

  pressure.isShort = true;
  const clearRanges = vi.spyOn(EncodedRangeCache.prototype, 'clear');
  const clearPool = vi.spyOn(BufferPool.prototype, 'clear');
  for (const empty of pressure.caches) empty();
  // The pools of the log, of Kafka and of MQTT.
  expect(new Set(clearPool.mock.contexts).size).toBe(3);
  clearPool.mockRestore();
  expect(clearRanges).toHaveBeenCalledOnce();
  clearRanges.mockRestore();
  expect(await use('old')).toEqual([0, 0]);
  expect(await use('new')).toEqual(Array(2).fill(ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS));
  retain('old');
  expect(await device.expect('puback')).toMatchObject({ reasonCode: 0 });
  retain('new');
  await expect.poll(() => current().logged.join()).toContain('mqtt-publish-waiting');
  expect(
    await http('POST', 'mqtt/publish', { topic: 'status/http', payload: 'on', retain: true }),
  ).toMatchObject({ status: 503 });
  for (let count = 1; count < SHORT_MEMORY_CONNECTIONS; count++) await connect(`client-${count}`);
  expect(await (await rawMqtt(current().mqttPort, 5)).end()).toEqual([]);
  expect(await problems()).toEqual(['memory-short', 'publishes-waiting', 'connections-refused']);
  pressure.describeUse = () => 'The process uses 470 of 512 MiB';
  expect(JSON.stringify(await http('GET', 'problems'))).toMatch(/470 of 512 MiB[^"]+server\.memory_limit/);

  pressure.isShort = false;
  pressure.isTight = false;
  expect(await device.expect('puback')).toMatchObject({ reasonCode: 0 });
  expect(await use('new')).toEqual([0, 0]);
  await connect('admitted');
  clock.skip(6 * 60_000);
  expect(await problems()).toBeNull();
});

it.each([4, 5] as const)(
  'subscribes an admitted device, and otherwise disconnects it without a SUBACK (level %i)',
  async (protocolVersion) => {
    const { current, clock } = await start();
    const device = await rawMqtt(current().mqttPort, protocolVersion);
    device.send({ cmd: 'connect', protocolVersion, clientId: 'device', keepalive: 0 });
    await device.expect('connack');
    current().broker.hub.memory.pressure.isShort = true;
    for (let count = 0; count < 16; count++) expect(await subscribe(device, `cmd/${count}`)).toBe(1);
    device.send(
      { cmd: 'subscribe', messageId: 2, subscriptions: [{ topic: 'more', qos: 1 }] },
      { cmd: 'pingreq' },
    );
    await device.expect('pingresp');
    clock.skip(10_000);
    expect(await device.end()).toMatchObject([]);
  },
);

it('publishes a retained will and a retained delayed message on new topics', async () => {
  const { current, connect, clock } = await start('[mqtt]\ndelayed_publish = true\n');
  const watcher = await connect('watcher');
  await subscribe(watcher, 'status/#', 0);
  const device = await rawMqtt(current().mqttPort, 4);
  const will = { topic: 'status/will', payload: Buffer.from('lost'), qos: 1, retain: true };
  device.send(
    { cmd: 'connect', clientId: 'device', will },
    publishPacket('$delayed/60/status/delayed', { messageId: 1, payload: 'due', retain: true }),
  );
  await device.expect('connack');
  await device.expect('puback');
  current().broker.hub.memory.pressure.isShort = true;
  device.socket.destroy();
  expect(await watcher.expect('publish')).toMatchObject({ topic: 'status/will' });
  clock.skip(61_000);
  expect(await watcher.expect('publish')).toMatchObject({ topic: 'status/delayed' });
  await subscribe(watcher, 'status/#', 0);
  expect(await watcher.expect('publish')).toMatchObject({ retain: true });
});
