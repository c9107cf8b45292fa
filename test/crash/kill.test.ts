// Repeatedly kills a hub under load. After each restart, every record acknowledged over Kafka or MQTT must be stored
// exactly once, and consumers must resume from their committed offsets.

import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { type HubProcess, startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { Bytes, Cursor, type FetchedRecord, RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { testRandom } from '../helpers/test-random.ts';

const ROUNDS = Number(process.env['POLYLOG_HUB_KILLS'] ?? 4);
const TOPIC = 'crash';
const GROUP = 'crash-group';
/** Small sizes make it likely that a kill interrupts a segment roll or a checkpoint. */
const options = [
  '[kafka]\ngroup_initial_rebalance_delay = "0s"\n',
  '[storage]\ncheckpoint_size = "64KiB"\n',
  `[[topic]]\nname = "${TOPIC}"\nconfig = { "segment.bytes" = "64KiB" }\n`,
].join('\n');

const directory = temporaryDirectory();
// If the test fails, the child process exits with this one.
afterAll(() => directory.remove());
beforeAll(() => expect(inject('buildError')).toBe(''));

/** The clients' view: values sent, values acknowledged and the last offset commit. */
class ClientHistory {
  readonly sent = new Set<string>();
  readonly acknowledged = new Set<string>();
  acknowledgedOffset = 0;
  attemptedOffset = 0;
  #remaining = Number.POSITIVE_INFINITY;
  #reached: () => void = () => undefined;

  /** Resolves, in the same tick, when `count` more records have been acknowledged. */
  afterAcknowledgements(count: number): Promise<void> {
    this.#remaining = count;
    return new Promise((resolve) => {
      this.#reached = resolve;
    });
  }

  acknowledge(values: readonly string[]): void {
    for (const value of values) this.acknowledged.add(value);
    this.#remaining -= values.length;
    if (this.#remaining <= 0) this.#reached();
  }
}

it(`no acknowledged record is lost or duplicated across ${ROUNDS} kills`, {
  timeout: 180_000,
}, async () => {
  const random = testRandom();
  const history = new ClientHistory();
  let checked = 0;
  for (let round = 0; round < ROUNDS; round += 1) {
    const hub = await startHubProcess(directory.path, withShippedSettings(options), ['kafka', 'mqtt']);
    checked = await checkLog(hub, history, checked);
    await checkCommitted(hub, history);
    // Kill at a random point.
    const acknowledgements = 10 + random.below(1_000);
    const reached = history.afterAcknowledgements(acknowledgements);
    const writers = await startWriters(hub, history, `${round}`);
    // Also stop waiting if a writer fails.
    await Promise.race([reached, writers.ended]);
    await hub.kill();
    await writers.ended;
  }
  const hub = await startHubProcess(directory.path, withShippedSettings(options), ['kafka', 'mqtt']);
  await checkLog(hub, history, 0);
  await checkCommitted(hub, history);
  await checkResumes(hub, history);
  expect((await hub.stop()).code).toBe(0);
  // Guard against a vacuous pass.
  expect(history.acknowledged.size).toBeGreaterThan(ROUNDS * 10);
});

// ------------------------------------------------------------------------------------------------ writers

/** Starts two Kafka producers, two MQTT publishers and an offset committer. None of them retries. */
async function startWriters(
  hub: HubProcess,
  history: ClientHistory,
  round: string,
): Promise<{ ended: Promise<unknown> }> {
  const ended = [
    await startProducer(hub, history, `${round}-kafka-a`, 1),
    await startProducer(hub, history, `${round}-kafka-b`, 10),
    await startPublisher(hub, history, `${round}-mqtt-4`, 4),
    await startPublisher(hub, history, `${round}-mqtt-5`, 5),
    await startCommitter(hub, history),
  ];
  return { ended: Promise.all(ended.map(({ done }) => done)) };
}

/** Keeps five produce requests in flight until the connection closes. */
async function startProducer(
  hub: HubProcess,
  history: ClientHistory,
  name: string,
  batchSize: number,
): Promise<Loop> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  let sequence = 0;
  return runLoops(5, async () => {
    const values = Array.from({ length: batchSize }, () => `${name}-${sequence++}`);
    for (const value of values) history.sent.add(value);
    const records = values.map((value) => ({ key: null, value: Buffer.from(value), headers: [] }));
    const { error } = await raw.produce(TOPIC, 0, recordBatch(records));
    expect(error).toBe(0);
    history.acknowledge(values);
  });
}

/** Keeps twenty QoS 1 messages in flight until the connection closes. */
async function startPublisher(
  hub: HubProcess,
  history: ClientHistory,
  name: string,
  version: 4 | 5,
): Promise<Loop> {
  const client = await mqttJsOn(hub.mqttPort, version);
  const closed = new Promise<never>((_resolve, reject) => {
    client.once('close', () => reject(new ConnectionEnded()));
  });
  closed.catch(() => undefined);
  client.on('error', () => undefined);
  let sequence = 0;
  return runLoops(20, async () => {
    const value = `${name}-${sequence++}`;
    history.sent.add(value);
    // MQTT.js never settles an unacknowledged publish when the connection closes.
    await Promise.race([client.publishAsync(`${TOPIC}/${name}`, value, { qos: 1 }), closed]);
    history.acknowledge([value]);
  });
}

/** Repeatedly commits the latest offset, like a caught-up consumer. */
async function startCommitter(hub: HubProcess, history: ClientHistory): Promise<Loop> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  return runLoops(1, async () => {
    const { offset } = await raw.listOffset(TOPIC, -1);
    history.attemptedOffset = offset;
    await commitOffset(raw, offset);
    history.acknowledgedOffset = offset;
  });
}

class ConnectionEnded extends Error {}

interface Loop {
  readonly done: Promise<unknown>;
}

/** Runs `step` in concurrent loops until the connection closes. */
function runLoops(concurrency: number, step: () => Promise<void>): Loop {
  const repeat = async (): Promise<void> => {
    try {
      for (;;) await step();
    } catch (error) {
      const isEnd = error instanceof ConnectionEnded || /clos|disconnect/i.test(String(error));
      if (!isEnd) throw error;
    }
  };
  return { done: Promise.all(Array.from({ length: concurrency }, repeat)) };
}

// ------------------------------------------------------------------------------------------------- checks

/** Checks the log from `fromOffset` and returns its end offset. Offset 0 rechecks every acknowledged record. */
async function checkLog(hub: HubProcess, history: ClientHistory, fromOffset: number): Promise<number> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  await raw.ensureTopic(TOPIC);
  const records = await raw.fetchAll(TOPIC, 0, fromOffset);
  const end = (await raw.listOffset(TOPIC, -1)).offset;
  raw.close();
  expect(records.map(({ offset }) => offset)).toEqual(records.map((_record, index) => fromOffset + index));
  expect(end).toBe(fromOffset + records.length);
  const stored = records.map(({ value }) => `${value}`);
  expect(new Set(stored).size).toBe(stored.length);
  expect(stored.filter((value) => !history.sent.has(value))).toEqual([]);
  checkOrder(records);
  const seen = new Set(stored);
  const isFullScan = fromOffset === 0;
  const missing = [...history.acknowledged].filter(
    (value) => !seen.has(value) && (isFullScan || !found.has(value)),
  );
  expect(missing).toEqual([]);
  for (const value of seen) found.add(value);
  return end;
}

/** Values found by earlier checks. */
const found = new Set<string>();

/** Checks that each MQTT publisher's messages are stored in send order. */
function checkOrder(records: readonly FetchedRecord[]): void {
  const last = new Map<string, number>();
  for (const { value } of records) {
    const [, name = '', sequence = ''] = /^(.*-mqtt-\d)-(\d+)$/.exec(`${value}`) ?? [];
    if (name === '') continue;
    expect(Number(sequence)).toBeGreaterThan(last.get(name) ?? -1);
    last.set(name, Number(sequence));
  }
}

/** The committed offset must come from the last acknowledged commit or the one in flight. */
async function checkCommitted(hub: HubProcess, history: ClientHistory): Promise<void> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  const committed = await committedOffset(raw);
  raw.close();
  if (history.acknowledgedOffset === 0 && committed === -1) return;
  expect([history.acknowledgedOffset, history.attemptedOffset]).toContain(committed);
  history.acknowledgedOffset = committed;
}

/** Checks that a KafkaJS consumer resumes from the committed offset. */
async function checkResumes(hub: HubProcess, history: ClientHistory): Promise<void> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  await raw.produce(TOPIC, 0, recordBatch([{ key: null, value: Buffer.from('afterwards'), headers: [] }]));
  raw.close();
  const consumer = kafkajsOn(hub.kafkaPort).consumer({ groupId: GROUP });
  await consumer.connect();
  await consumer.subscribe({ topic: TOPIC, fromBeginning: true });
  const first = await new Promise<string>((resolve, reject) => {
    const eachMessage = async ({ message }: { message: { offset: string } }): Promise<void> =>
      resolve(message.offset);
    consumer.run({ autoCommit: false, eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  expect(Number(first)).toBe(history.acknowledgedOffset);
}

// Offset requests without group membership

async function commitOffset(raw: RawKafka, offset: number): Promise<void> {
  const body = new Bytes().string(GROUP).i32(-1).string('').i64(-1);
  body.i32(1).string(TOPIC).i32(1).i32(0).i64(offset).string('');
  const response = new Cursor(await raw.request(8, 2, body.done()));
  response.skip(4).string();
  response.skip(4 + 4);
  expect(response.i16()).toBe(0);
}

async function committedOffset(raw: RawKafka): Promise<number> {
  const body = new Bytes().string(GROUP).i32(1).string(TOPIC).i32(1).i32(0);
  const response = new Cursor(await raw.request(9, 1, body.done()));
  response.skip(4).string();
  response.skip(4 + 4);
  return response.i64();
}
