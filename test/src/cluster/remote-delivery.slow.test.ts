// MQTT delivery on a node without a replica.
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Partition, RecordWriter } from '../../../protocols/port/index.ts';
import { subscribe } from '../../helpers/mqtt-operations.ts';
import { RoamingCluster } from '../../protocols/mqtt/roaming/roaming-fixture.ts';
import { message } from '../../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { createTopic } from './records.ts';

const LEADER = 1;
const READER = 2;
const NOISE = 'n'.repeat(10_000);
const TOML = `
[mqtt]
copied_headers = "ignore"

[[mapping]]
match = "rooms/{key}"
topic = "mixed"
key = "{key}"
`;

let roaming: RoamingCluster;
beforeAll(async () => {
  roaming = await RoamingCluster.start({ toml: TOML });
});
afterAll(() => roaming.cluster.stop());

async function createOnLeader(name: string): Promise<Partition> {
  await createTopic(roaming.cluster.node(LEADER), name, { replicationFactor: 1, assignments: [[LEADER]] });
  await roaming.cluster.settled();
  return roaming.hub(LEADER).topics.partition(name, 0)!;
}

type KafkaRecord = readonly [key: string, value: string, headers?: Record<string, string>];

const records =
  (...list: KafkaRecord[]) =>
  (writer: RecordWriter): void => {
    for (const [key, value, headers = {}] of list) {
      writer.startRecord(1000, Buffer.from(key), 0, key.length, Object.keys(headers).length);
      for (const [name, item] of Object.entries(headers))
        writer.header(Buffer.from(name + item), 0, name.length, name.length, name.length + item.length);
      writer.endRecord(Buffer.from(value), 0, value.length, null);
    }
  };

async function subscriber(nodeId: number, ...filters: string[]) {
  const client = await roaming.connect(nodeId, '', {});
  for (const filter of filters) await subscribe(client, { topic: filter, qos: 0 });
  return async (): Promise<string[]> => {
    const payloads: string[] = [];
    while (payloads.at(-1) !== 'end') payloads.push(String((await message(client)).payload));
    return payloads;
  };
}

it('routes mapped keys, headers, copies and transactions as the leader does', async () => {
  const partition = await createOnLeader('mixed');
  const filters = ['rooms/hall', 'elsewhere/+'];
  const subscribers = [await subscriber(LEADER, ...filters), await subscriber(READER, ...filters)];
  const noise: KafkaRecord = ['cellar', NOISE];
  const copied = { 'mqtt.topic': 'elsewhere/a', 'mqtt.client-id': 'sensor' };
  partition.append(
    { acks: 'flushed' },
    records(
      noise,
      ['hall', 'by rule'],
      ['cellar', 'by header', { 'mqtt.topic': 'elsewhere/a' }],
      ['hall', 'copy by rule', { ...copied, 'mqtt.topic': 'unwanted/a' }],
      ['cellar', 'ignored copy', copied],
    ),
  );
  for (const [index, outcome] of (['abort', 'commit'] as const).entries()) {
    const producer = { producerId: 999_000 + index, producerEpoch: 0 };
    partition.append(
      { ...producer, acks: 'flushed', transactional: true, baseSequence: 0, recordCount: 2 },
      records(noise, ['hall', outcome]),
    );
    await partition.endTransaction({ ...producer, outcome, coordinatorEpoch: 0 });
  }
  await roaming.publish(LEADER, 'rooms/hall', 'end');
  for (const untilEnd of subscribers)
    expect(await untilEnd()).toEqual(['by rule', 'by header', 'copy by rule', 'commit', 'end']);
});

it('delivers to a shared subscription whose coordinator has no replica', async () => {
  await createOnLeader('jobs');
  const untilEnds = await Promise.all(
    Array.from({ length: 8 }, (_, group) => subscriber(READER, `$share/group-${group}/jobs/a`)),
  );
  for (const payload of ['first', 'end']) {
    await roaming.publish(LEADER, 'jobs/noise', NOISE);
    await roaming.publish(LEADER, 'jobs/a', payload);
  }
  for (const untilEnd of untilEnds) expect(await untilEnd()).toEqual(['first', 'end']);
});

it('reports the size of a large batch instead of sending it, until the reader asks for that much', async () => {
  const partition = await createOnLeader('large');
  const value = 'v'.repeat(500_000);
  await roaming.hub(LEADER).publish(partition, records(['large/a', value]));
  const remote = roaming.hub(READER).topics.partition('large', 0)!;
  await roaming.hub(READER).cluster.multiNode!.dataPlane.refreshOffsets('large');
  const options = { offset: 0, maxBytes: 1, upTo: 'highWatermark' } as const;
  const withheld = await remote.read({ ...options, batchBytesMax: 1000 });
  if (withheld.refused !== undefined) throw new Error(withheld.message);
  expect(withheld).toMatchObject({ start: 0, end: 0, nextOffset: 0 });
  expect(withheld.withheldBytes).toBeGreaterThan(value.length);
  const range = await remote.read({ ...options, batchBytesMax: withheld.withheldBytes });
  expect(range).toMatchObject({ start: 0, end: withheld.withheldBytes, nextOffset: 1 });
});
