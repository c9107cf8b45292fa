// Fills a fleet with every kind of record. Only the payloads that an erasure of a-1 must remove contain SECRET.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel } from 'kafkajs';
import { expect } from 'vitest';
import { readRanges } from '../../../protocols/records/read-ranges.ts';
import { prepareSideCopy } from '../../../protocols/writes/side-copy.ts';
import { HEADER_PREFIX } from '../../../src/features/queues/dead-letters.ts';
import { writeDeadLetter } from '../../../src/features/sinks/dead-letters.ts';
import { nodeFileSystem } from '../../../storage/files/file-system.ts';
import { openSegment } from '../../../storage/zstd-files/either-form.ts';
import { eventually } from '../../helpers/wait.ts';
import { type Fleet, PASSWORD, rule } from '../customers/fixture.ts';

export const TOPICS = ['readings', 'status', 'commands', 'rejects', 'letters'];
export const TOML = `
[[topic]]
name = "rejects"
[[topic]]
name = "letters"
config = { "errors.deadletterqueue.group.enable" = true }
[[access]]
user = "@devices"
allow = ["write"]
topic = "rejects"
${rule('@devices', 'write', 'rejects/#')}`;

type Node = Fleet['nodes'][number];

export function kafkaOf({ kafkaPort }: Node): Kafka {
  const sasl = { mechanism: 'plain', username: 'admin', password: PASSWORD } as const;
  const retry = { initialRetryTime: 50, retries: 12 };
  return new Kafka({ brokers: [`127.0.0.1:${kafkaPort}`], sasl, logLevel: logLevel.NOTHING, retry });
}

export async function writeHistory(fleet: Fleet): Promise<void> {
  const [truck, other, admin] = [
    await fleet.device('a-1'),
    await fleet.device('a-10'),
    await fleet.device('admin'),
  ];
  const publishes = Array.from({ length: 300 }, (_, index) => [
    truck.publishAsync(`readings/a-1/s${index % 7}`, `{"speed":${index},"driver":"SECRET"}`, { qos: 1 }),
    other.publishAsync(`readings/a-10/s${index % 7}`, `{"speed":${index},"near":"a-1"}`, { qos: 1 }),
  ]);
  await Promise.all(publishes.flat());
  await compressAll(fleet);

  for (const [client, name, text] of [
    [truck, 'a-1', 'SECRET'],
    [other, 'a-10', 'kept'],
  ] as const) {
    for (const version of [1, 2])
      await client.publishAsync(`status/${name}`, `${text} ${version}`, { qos: 1, retain: true });
    await admin.publishAsync(`commands/${name}/door`, `${text} command`, { qos: 1 });
    await admin.publishAsync(`commands/${name}/limit`, `${text} limit`, { qos: 1, retain: true });
    await admin.publishAsync(`$delayed/3600/commands/${name}/horn`, `${text} delayed`, { qos: 1 });
  }
  await admin.publishAsync('commands/@all', 'broadcast', { qos: 1 });
  await fleet.api('commands', { to: 'a-1', payload: 'SECRET by HTTP', id: 'SECRET-id' });

  const producer = kafkaOf(fleet.nodes[0]).producer({ transactionalId: 'mixed', maxInFlightRequests: 1 });
  await producer.connect();
  for (const outcome of ['commit', 'abort'] as const) {
    const transaction = await producer.transaction();
    const send = (...messages) =>
      transaction.send({ topic: 'readings', messages: messages.map((each) => ({ ...each, partition: 0 })) });
    await send({ key: 'readings/a-1/kafka', value: `SECRET ${outcome}` });
    await send(
      { value: `SECRET keyless ${outcome}`, headers: { 'mqtt.topic': 'readings/a-1/kafka' } },
      { value: `keyless ${outcome}` },
      { key: 'readings/a-10/kafka', value: outcome },
      { key: 'readings/a-10/a-1', value: outcome },
    );
    await transaction[outcome]();
  }
  await producer.disconnect();
  await writeRejects(fleet, truck, other);
  await writeDeadLetters(fleet.nodes[0]);
  await truck.publishAsync('readings/a-1/last', 'SECRET in the active segment', { qos: 1 });
  await Promise.all([truck, other, admin].map((client) => client.endAsync()));
}

/** Has the hub reject one message of each device. */
async function writeRejects(fleet: Fleet, truck, other): Promise<void> {
  const schema = { schemaType: 'JSON', schema: '{"type":"object"}' };
  expect(await fleet.api('/subjects/status-value/versions', schema)).toMatchObject({ status: 200 });
  const alter = async (value: string) =>
    expect(
      await fleet.polylog(
        `topics alter status --config polylog.schema.validation=${value} --config polylog.schema.rejects.topic=rejects`,
      ),
    ).toMatchObject({ exitCode: 0 });
  await alter('true');
  await fleet.cluster?.settled();
  await expect(truck.publishAsync('status/a-1/bad', 'SECRET reject', { qos: 1 })).rejects.toThrow();
  await expect(other.publishAsync('status/a-10/bad', 'kept reject', { qos: 1 })).rejects.toThrow();
  await eventually(async () => expect(await recordsOf(fleet.nodes[0], ['rejects'])).toHaveLength(2));
}

/** Writes a sink's letter that names its MQTT topic, and a queue's that has only a key, for each device. */
async function writeDeadLetters({ broker: { hub } }: Node): Promise<void> {
  const [source] = hub.topics.get('readings')!.partitions;
  const letters = hub.topics.get('letters')!;
  for (const [name, text] of [
    ['a-1', 'SECRET letter'],
    ['a-10', 'kept letter'],
  ]) {
    const [topic, value] = [Buffer.from(`readings/${name}/x`), Buffer.from(text)];
    const record = { key: null, value, headers: [], attributes: [{ name: 'mqtt.topic', value: topic }] };
    await writeDeadLetter(hub, 'letters', { sink: 'lake', source, record, reason: 'refused' });
    const content = { key: topic, value, headers: [] };
    const copy = prepareSideCopy(hub, letters, {
      content,
      headerPrefix: HEADER_PREFIX,
      reasons: { topic: 'readings' },
    });
    expect(await copy.append(letters.partitions[0])).not.toHaveProperty('refused');
  }
}

export async function compressAll({ nodes }: Fleet): Promise<void> {
  const logs = nodes.flatMap(({ broker }) =>
    broker.hub.topics.get('readings')!.partitions.flatMap(({ log }) => log ?? []),
  );
  for (const log of logs) await log.sealActiveSegment();
  // This requests a maintenance cycle.
  for (const log of logs) log.onConfigChanged(log);
  await eventually(() =>
    expect(logs.some(({ segments }) => segments.some(({ compressed }) => compressed))).toBe(true),
  );
}

/** Every record and marker as its position, stamp and bytes, including those of aborted transactions. */
export async function recordsOf({ broker: { hub } }: Node, topics = TOPICS): Promise<string[]> {
  await hub.cluster.multiNode?.dataPlane.refreshOffsets();
  const records: string[] = [];
  const cursor = hub.cursor();
  for (const partition of topics.flatMap((name) => hub.topics.get(name)?.partitions ?? [])) {
    for await (const range of readRanges(partition, partition.logStartOffset, partition.lastStableOffset)) {
      for (cursor.reset({ ...range, committedOnly: false }); cursor.nextBatch();) {
        while (cursor.nextRecord()) {
          const text = (start: number, end: number) =>
            end < 0 ? null : cursor.bytes.toString('latin1', start, end);
          const field = () =>
            `${text(cursor.nameStart, cursor.nameEnd)}=${text(cursor.itemStart, cursor.itemEnd)}`;
          const fields = [cursor.arrivalStamp, cursor.timestampMs, text(cursor.keyStart, cursor.keyEnd)];
          for (cursor.rewindHeaders(); cursor.nextHeader();) fields.push(field());
          // A stamp is stored only with the first record that it applies to.
          for (cursor.rewindAttributes(); cursor.nextAttribute();)
            if (!field().startsWith('_at=')) fields.push(field());
          const position = `${partition.topic}-${partition.partition}@${cursor.offset}`;
          records.push(`${position} ${fields.join(' ')} ${text(cursor.valueStart, cursor.valueEnd)}`);
        }
      }
    }
  }
  return records;
}

export const withoutSecrets = (records: string[]): string[] =>
  records.filter((each) => !each.includes('SECRET'));

/** Searches the decompressed content of segments. */
export async function filesWithSecrets(directory: string, secrets = ['SECRET']): Promise<string[]> {
  const found: string[] = [];
  for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || entry.name === 'LOCK') continue;
    const path = join(entry.parentPath, entry.name);
    const file = await openSegment(nodeFileSystem, path).catch((error) => {
      if (error.code !== 'ENOENT') throw error;
    });
    if (file === undefined) continue;
    const chunks: Buffer[] = [];
    for (let position = 0, length = 1; length > 0; position += length) {
      const chunk = Buffer.alloc(65_536);
      length = await file.read(chunk, 0, chunk.length, position);
      chunks.push(chunk.subarray(0, length));
    }
    await file.close();
    const content = Buffer.concat(chunks);
    if (secrets.some((secret) => content.includes(secret))) found.push(path.slice(directory.length + 1));
  }
  return found;
}

/** The number of a device's readings that a node's series have. */
export async function seriesCount({ adminUrl }: Node, device: string): Promise<number> {
  const query = `filter=readings/${device}/%23&field=speed&from=-1h&step=1h`;
  const response = await fetch(`${adminUrl}/api/v1/series?${query}`, {
    headers: { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` },
  });
  const body = await response.json();
  expect(response.status, JSON.stringify(body)).toBe(200);
  return body.series.flatMap((each) => each.points).reduce((sum, { count }) => sum + count, 0);
}

/** The committed values of `readings`, up to a last one that follows the gaps. */
export async function consumeReadings(fleet: Fleet): Promise<string[]> {
  const kafka = kafkaOf(fleet.nodes[0]);
  const { partitions } = fleet.nodes[0].broker.hub.topics.get('readings')!;
  for (const { partition } of partitions)
    await fleet.api('topics/readings/records', { partition, value: 'end' });
  const consumer = kafka.consumer({ groupId: 'gaps', maxBytesPerPartition: 2000, maxWaitTimeInMs: 50 });
  const values: string[] = [];
  await consumer.subscribe({ topic: 'readings', fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => void values.push(String(message.value)) });
  await eventually(() => expect(values.filter((value) => value === 'end')).toHaveLength(partitions.length), {
    timeoutMs: 40_000,
  }).finally(() => consumer.disconnect());
  return values.filter((value) => value !== 'end');
}
