// Bulk work is spread over turns, loses nothing by pausing, and starves no background work.

import { Duplex } from 'node:stream';
import { connectAsync } from 'mqtt';
import { generate } from 'mqtt-packet';
import { expect, it, onTestFinished, vi } from 'vitest';
import { EncodedRangeCache } from '../../protocols/kafka/fetch/encoded-range-cache.ts';
import { DeliveryReader } from '../../protocols/mqtt/delivery/backlog/record-reader.ts';
import { PACKET_TYPE } from '../../protocols/mqtt/wire/packets/framing.ts';
import { mayRun, nextSlice } from '../../storage/base/scheduler.ts';
import { QUIET_BUDGET_MS, type WorkKind } from '../../storage/base/work-scheduler.ts';
import { startHub } from '../helpers/hub.ts';
import { connect, connectPacket, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { recordBatch } from '../helpers/raw-kafka.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { turns } from '../helpers/turns.ts';
import { untilTrue } from '../helpers/wait.ts';
import { mostPerTurn, useWorkClock } from '../helpers/work-turns.ts';
import { openTestKafka } from '../protocols/kafka/kafka-fixture.ts';
import { api, fetchOf, produceOf } from '../protocols/kafka/kafka-requests.ts';
import { serve } from '../protocols/mqtt/front-end-fixture.ts';
import { recordCount } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { append, createTopic, temporaryDirectory } from '../src/hub/hub-fixture.ts';
import { write } from '../src/topic-index/index-fixture.ts';

const PUBLISHES = 900;
const VALUE_BYTES = 100;

/** Each publish takes an eighth of a millisecond. */
async function gateway() {
  const serving = await serve();
  const { frontEnd } = serving;
  const open = async () => {
    const stream = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
    const transport = { listener: 'mqtt', remoteAddress: '', isWebSocket: false, rejection: undefined };
    await frontEnd.accept({ ...transport, stream, security: { settings: {} } });
    stream.on('finish', () => stream.destroy());
    stream.push(generate(connectPacket(4, { clientId: 'gateway' })));
    return stream;
  };
  serving.hub.topics.getOrCreate('meters');
  const stream = await open();
  await untilTrue(() => frontEnd.counters.connectionsAccepted === 1);
  const handled = () => frontEnd.counters.received[PACKET_TYPE.PUBLISH]!;
  useWorkClock(() => handled() / 8);
  const packets = Buffer.concat(Array(PUBLISHES).fill(generate(publishPacket('meters/1', { qos: 0 }))));
  const stored = () => untilTrue(() => recordCount(serving, 'meters') === PUBLISHES);
  return { serving, frontEnd, stream, packets, open, handled, stored };
}

it('handles pipelined publishes over several turns', async () => {
  const { stream, packets, handled, stored } = await gateway();
  const most = await mostPerTurn(handled, () => {
    stream.push(packets);
    return stored();
  });
  expect(most).toBeLessThanOrEqual(2 * 8 * QUIET_BUDGET_MS);
});

it.each([
  [1, 1],
  [1000, 0],
])('takes a chunk of %i tiny packets for %i small requests', async (count, requests) => {
  const { frontEnd, stream } = await gateway();
  const noted = vi.spyOn(
    useWorkClock(() => 0),
    'noteSmallRequest',
  );
  stream.push(Buffer.concat(Array(count).fill(generate({ cmd: 'pingreq' }))));
  await untilTrue(() => frontEnd.counters.received[PACKET_TYPE.PINGREQ] === count);
  expect(noted).toHaveBeenCalledTimes(requests);
});

it.each(['ends', 'is reset', 'is taken over', 'is drained'])(
  'stores the waiting publishes of a connection that %s',
  async (event) => {
    const { frontEnd, stream, packets, open, handled, stored } = await gateway();
    // The second chunk waits in the paused stream.
    stream.push(packets.subarray(0, -1000));
    stream.push(packets.subarray(-1000));
    await turns(1);
    expect(handled()).toBeLessThan(PUBLISHES);
    if (event === 'ends') stream.push(null);
    else if (event === 'is reset') stream.destroy(new Error('reset'));
    else if (event === 'is drained') await frontEnd.drain();
    else await open();
    await stored();
  },
);

it('stores the upload of a gateway that reconnects while the kernel still holds it', async () => {
  const { serving, handled, stored } = await gateway();
  const first = await connect(serving.port, { clientId: 'uploader' }, 4);
  const packet = generate(publishPacket('meters/1', { qos: 0, payload: Buffer.alloc(250) }));
  useWorkClock(() => QUIET_BUDGET_MS * handled());
  first.socket.end(Buffer.concat(Array(PUBLISHES).fill(packet)));
  await untilTrue(() => handled() > 0);
  await connect(serving.port, { clientId: 'uploader' }, 4);
  expect(handled()).toBe(PUBLISHES);
  await stored();
});

it('stores the requests behind a paused Produce after their acks=0 producer has disconnected', async () => {
  const kafka = await openTestKafka();
  const { partitions } = await createTopic(kafka.hub, 'wide', 4);
  const client = await kafka.connect();
  const appended = () => partitions.reduce((sum, { logEndOffset }) => sum + logEndOffset, 0);
  useWorkClock(() => 10 * QUIET_BUDGET_MS * appended());
  const batchOf = (bytes: number) => recordBatch([{ key: null, value: Buffer.alloc(bytes), headers: [] }]);
  const small = produceOf('wide', batchOf(1), { acks: 0 });
  const partitionData = partitions.map((_, index) => ({ index, records: batchOf(140_000) }));
  client.sendOneWay(api.produce, 7, { ...small, topicData: [{ name: 'wide', partitionData }] });
  client.sendOneWay(api.produce, 7, small);
  client.socket.end();
  await client.closed;
  expect(appended()).toBe(partitions.length + 1);
});

it('encodes a large Fetch partition by partition, with the same bytes as small ones', async () => {
  const kafka = await openTestKafka();
  const { partitions } = await createTopic(kafka.hub, 'wide', 6);
  for (const [index, partition] of partitions.entries())
    await append(partition, ...Array(600).fill(`${index}`.repeat(1000)));
  const client = await kafka.connect();
  const fetchRecords = async (request: ReturnType<typeof fetchOf>): Promise<Buffer[]> =>
    (await client.request(api.fetch, 11, request)).responses[0].partitions.map(({ records }) => records);
  const small = partitions.map((_, partition) => fetchOf('wide', 0, { partition }));
  const large = {
    ...small[0]!,
    topics: [{ topic: 'wide', partitions: small.flatMap(({ topics }) => topics[0]!.partitions) }],
  };
  const copies = vi.spyOn(EncodedRangeCache.prototype, 'copyToPool');
  onTestFinished(() => copies.mockRestore());
  useWorkClock(() => QUIET_BUDGET_MS * copies.mock.calls.length);
  const records = fetchRecords(large);
  expect(
    await mostPerTurn(
      () => copies.mock.calls.length,
      () => records,
    ),
  ).toBeLessThanOrEqual(2);
  expect(copies).toHaveBeenCalledTimes(partitions.length);
  for (const [index, request] of small.entries())
    expect((await fetchRecords(request))[0]!.equals((await records)[index]!)).toBe(true);
});

async function hubWithSession(filter: string) {
  const started = await startHub(temporaryDirectory(), withShippedSettings(), {}, [
    'storage.check_interval=100ms',
  ]);
  onTestFinished(() => started.stop());
  const device = await connect(started.mqttPort, { clean: false }, 4);
  await subscribe(device, filter);
  return { broker: started.broker, hub: started.broker.hub, device };
}

const keyed = (topic: string, length: number) =>
  Array.from({ length }, (_, at) => ({ topic: `${topic}/${at % 100}` }));

it('matches only the records of an unwatched Kafka topic that can leave its name', async () => {
  const { hub, device } = await hubWithSession('/meters/#');
  const [partition] = (await createTopic(hub, 'meters', 2)).partitions;
  const matches = vi.spyOn(DeliveryReader.prototype, 'match');
  onTestFinished(() => matches.mockRestore());
  await write(partition!, [...keyed('meters', 1000), { topic: '/meters/7' }]);
  expect((await device.expect('publish')).topic).toBe('/meters/7');
  // The first record of each of the 21 batches has an attribute, its arrival stamp.
  expect(matches.mock.calls.length).toBeLessThanOrEqual(21);
  await subscribe(device, '+/0');
  await write(partition!, keyed('meters', 1));
  expect((await device.expect('publish')).topic).toBe('meters/0');
});

it('matches only the publishes of an unwatched Kafka topic that can leave its name', async () => {
  const { broker, device } = await hubWithSession('/meters/#');
  const url = `mqtt://127.0.0.1:${broker.listeners().find(({ protocol }) => protocol === 'mqtt')!.port}`;
  const meter = await connectAsync(url);
  onTestFinished(() => meter.endAsync(true));
  const matches = vi.spyOn(DeliveryReader.prototype, 'match');
  onTestFinished(() => matches.mockRestore());
  await Promise.all(keyed('meters', 100).map(({ topic }) => meter.publishAsync(topic, '', { qos: 1 })));
  await meter.publishAsync('/meters/7', '', { qos: 1 });
  expect((await device.expect('publish')).topic).toBe('/meters/7');
  expect(matches).toHaveBeenCalledTimes(1);
  await subscribe(device, '+/0');
  await meter.publishAsync('meters/0', '', { qos: 1 });
  expect((await device.expect('publish')).topic).toBe('meters/0');
});

it('keeps up with retention, compaction and both indexes while bulk work fills every turn', async () => {
  const { broker, hub } = await hubWithSession('cmd/#');
  const create = async (name: string, config: object) => {
    await hub.topics.create({
      name,
      partitions: 1,
      replicationFactor: -1,
      config: { 'segment.bytes': '262144', ...config },
    });
    return hub.topics.partition(name, 0)!;
  };
  const expiring = await create('expiring', { 'retention.bytes': '524288' });
  const compacted = await create('compacted', { 'cleanup.policy': 'compact' });
  // The last-value index follows only the topics that a reader has needed.
  await broker.messaging!.lastValues.refresh();
  let isLoaded = true;
  const saturate = async (kind: WorkKind) => {
    while (isLoaded) if (!mayRun(kind, 'greedy')) await nextSlice(kind, 'greedy');
  };
  const loads = (['produce', 'fetch', 'mqtt-input', 'fan-out', 'backlog'] as const).map(saturate);
  onTestFinished(async () => {
    isLoaded = false;
    await Promise.all(loads);
  });
  const lags: number[] = [];
  const batchRecords = 1000;
  // The writers never pause, so the loop ends only if maintenance removes three quarters of what they have written.
  while (
    lags.length < 100 ||
    expiring.logStartOffset < 0.75 * expiring.logEndOffset ||
    compacted.byteSize > 0.25 * VALUE_BYTES * compacted.logEndOffset
  ) {
    await nextSlice('produce');
    await Promise.all(
      [expiring, compacted].map((log) => write(log, keyed(log.topic, batchRecords), {}, VALUE_BYTES)),
    );
    broker.collect({
      add(name, value) {
        if (name === 'topic_index_lag_records' || name === 'mqtt_last_values_unindexed_records')
          lags.push(value);
      },
      addHistogram() {},
    });
  }
  expect(lags.toSorted((left, right) => left - right)[lags.length >> 1]).toBeLessThan(10 * batchRecords);
});
