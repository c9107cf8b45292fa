// What a hub refuses, keeps serving and reports while its memory is short.
import { expect, it, vi } from 'vitest';
import { ERROR_CODES } from '../../protocols/kafka/error-codes.ts';
import { EncodedRangeCache } from '../../protocols/kafka/fetch/encoded-range-cache.ts';
import { SHORT_MEMORY_CONNECTIONS } from '../../protocols/net/connection-slots.ts';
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
    device.send(publishPacket(`status/${name}`, { qos: 1, messageId: 1, retain: true, payload: 'on' }));
    const { reasonCode } = await device.expect('puback');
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
    return [
      reasonCode,
      await subscribe(device, `cmd/${name}`, 0),
      producer.errorCode,
      topics[0]!.partitions[0]!.errorCode,
    ];
  };
  const problems = async () =>
    JSON.stringify(await http('GET', 'problems')).match(/memory-short|connections-refused/g);
  await use('old');

  pressure.isShort = true;
  const clearRanges = vi.spyOn(EncodedRangeCache.prototype, 'clear');
  for (const empty of pressure.caches) empty();
  expect(clearRanges).toHaveBeenCalledOnce();
  clearRanges.mockRestore();
  expect(await use('old')).toEqual([0, 0, 0, 0]);
  expect(await use('new')).toEqual([0x97, 0x97, ERROR_CODES.POLICY_VIOLATION, ERROR_CODES.POLICY_VIOLATION]);
  for (let count = 1; count < SHORT_MEMORY_CONNECTIONS; count++) await connect(`client-${count}`);
  expect(await (await rawMqtt(current().mqttPort, 5)).end()).toEqual([]);
  expect(await problems()).toEqual(['memory-short', 'connections-refused']);

  pressure.isShort = false;
  expect(await use('new')).toEqual([0, 0, 0, 0]);
  await connect('admitted');
  clock.skip(6 * 60_000);
  expect(await problems()).toBeNull();
});
