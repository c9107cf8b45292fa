// A hub with access rules, and one function for each of its writers. Clients connect as ANONYMOUS unless they log in.
import { expect, onTestFinished } from 'vitest';
import type { AccessRule, Hub } from '../../../protocols/port/index.ts';
import { DELAY_HEADER, DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { createClient } from '../../../src/embedded/client.ts';
import { SkippingClock } from '../../helpers/clocks.ts';
import { KafkaSocket } from '../../helpers/kafka-socket.ts';
import { type MockConnection, startMockBroker } from '../../helpers/mock-broker.ts';
import { connect, publish, publishPacket } from '../../helpers/mqtt-operations.ts';
import { startSecureHub, TEST_ACTOR } from '../../helpers/secure-hub.ts';
import { SinkEndpoint } from '../../helpers/sink-endpoint.ts';
import { eventually } from '../../helpers/wait.ts';
import { untilSummary } from '../../src/features/delayed/fixture.ts';
import { sinkToml, viewOf } from '../../src/features/sinks/sink-hub.ts';
import { api, produceOf } from '../kafka/kafka-requests.ts';
import { lengthPrefixed, rawBatch, rawRecord, zigzag } from '../kafka/records/raw-batch.ts';
import { passwordOf } from '../mqtt/server/security/credentials.ts';
import { disconnect, listener } from '../mqtt/server/security/fixture.ts';

export const DEAD_LETTER_TOPIC = 'errors.deadletterqueue.topic.name';
export const COPY_RECORDS = 'errors.deadletterqueue.copy.record.enable';
export const VALIDATED = { 'polylog.schema.validation': 'true' };

export interface Message {
  readonly key: string | null;
  readonly value: string;
  /** The number of headers, each with an empty name and value. */
  readonly headers: number;
  readonly timestampMs?: number;
}

export const MESSAGE: Message = { key: 'k', value: 'v', headers: 0 };

const configOf = (mqtt: string, rest: string) => `
${['mqtt', 'kafka', 'http'].map((name) => listener(name, 'auth = ["plain"]\nanonymous = true', name)).join('')}
[topics]
state_partitions = 1
[mqtt]
# A forbidden will then refuses the CONNECT, which its writer can await.
denied_action = "disconnect"
user_properties_max = 65535
user_properties_size_max = "1MiB"
${mqtt}
[[user]]
name = "root"
password = "${passwordOf('root')}"
role = "admin"
[[user]]
name = "olga"
password = "${passwordOf('olga')}"
role = "operator"
[[access]]
user = "ANONYMOUS"
allow = ["all"]
topic = "*"
[[access]]
user = "ANONYMOUS"
allow = ["all"]
group = "*"
[[access]]
user = "ANONYMOUS"
allow = ["write"]
topic = "${DELAY_TOPIC}"
${rest}`;

export function encodeRecord(
  { key, value, headers }: Message,
  index = 0,
  named: Record<string, string> = {},
): Buffer {
  const text = (field: string | null) => lengthPrefixed(field === null ? null : Buffer.from(field));
  const fields = Object.entries(named);
  const count = zigzag(headers + fields.length);
  const head = [zigzag(0), zigzag(index), text(key), text(value), count];
  return rawRecord([...head, ...fields.flat().map(text), Buffer.alloc(2 * headers)]);
}

/** Appends without any rule, as a release with other rules may have. */
export async function store(hub: Hub, topic: string, { key, value, headers }: Message): Promise<void> {
  const bytes = Buffer.from(value + (key ?? ''));
  const result = await hub.publish(hub.topics.partition(topic, 0)!, (writer) => {
    writer.startRecord(hub.clock.now(), bytes, value.length, key === null ? -1 : bytes.length, headers);
    for (let index = 0; index < headers; index++) writer.header(bytes, 0, 0, 0, 0);
    writer.endRecord(bytes, 0, value.length, null);
  });
  expect(result.refused).toBeUndefined();
}

export async function recordsOf(hub: Hub, topic: string) {
  const partition = hub.topics.partition(topic, 0)!;
  const cursor = hub.cursor();
  const text = (start: number, end: number) => (end < 0 ? null : cursor.bytes.toString('utf8', start, end));
  const records = [];
  for (let offset = 0; offset < partition.highWatermark;) {
    const range = await partition.read({ offset, maxBytes: 1 << 20, upTo: 'highWatermark' });
    if (range.refused !== undefined) throw new Error(range.message);
    for (cursor.reset(range); cursor.nextBatch();)
      while (cursor.nextRecord()) {
        const { keyStart, keyEnd, valueStart, valueEnd, headerCount, timestampMs } = cursor;
        records.push({
          key: text(keyStart, keyEnd),
          value: text(valueStart, valueEnd),
          headerCount,
          timestampMs,
        });
      }
    offset = range.nextOffset;
  }
  return records;
}

export type WritesHub = Awaited<ReturnType<typeof startWritesHub>>;

export async function startWritesHub(toml = '', directory?: string) {
  let mqttToml = '';
  const clock = new SkippingClock();
  const running = await startSecureHub(configOf(mqttToml, toml), { clock, ...(directory && { directory }) });
  const { hub, broker, port } = running;
  const embedded = createClient(hub, broker.messaging!);
  let sourceCount = 0;

  async function http(method: string, path: string, body?: unknown, user?: string) {
    const response = await fetch(`http://127.0.0.1:${port('http')}${path}`, {
      method,
      headers: {
        ...(body !== undefined && { 'content-type': 'application/json' }),
        ...(user && { authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}` }),
      },
      body: body === undefined ? null : JSON.stringify(body),
    });
    return { status: response.status, ...JSON.parse(await response.text()) };
  }

  async function create(name: string, config: Record<string, string> = {}): Promise<string> {
    const all = { 'errors.deadletterqueue.group.enable': 'true', ...config };
    const created = await hub.topics.create({ name, partitions: 1, replicationFactor: 1, config: all });
    expect(created).toMatchObject({ name });
    if (hub.topics.get(name)!.config.validation === undefined) return name;
    const schema = { schemaType: 'JSON', schema: '{"type":"number"}' };
    expect(await http('POST', `/subjects/${name}-value/versions`, schema, 'root')).toMatchObject({
      status: 200,
    });
    return name;
  }

  const createSource = (config?: Record<string, string>) => create(`source-${++sourceCount}`, config);

  /** Returns a function that removes the rule. */
  async function deny(
    operation: 'read' | 'write',
    kind: AccessRule['kind'],
    name: string,
    user = 'ANONYMOUS',
  ) {
    const rule = { user, effect: 'deny', operations: [operation], kind, name, prefixed: false } as const;
    const added = await hub.rules.add(TEST_ACTOR, [rule]);
    if ('error' in added) throw new Error(added.message);
    return () => hub.rules.remove(TEST_ACTOR, [added[0]!.id]);
  }

  async function produceBatch(topic: string, batch: Buffer) {
    const socket = await KafkaSocket.connect(port('kafka'));
    const { responses, throttleTimeMs } = await socket.request(api.produce, 9, produceOf(topic, batch));
    return { ...responses[0]!.partitionResponses[0]!, throttleTimeMs };
  }

  function produce(topic: string, message: Message, named?: Record<string, string>) {
    const baseTimestamp = BigInt(message.timestampMs ?? Math.floor(clock.now()));
    return produceBatch(topic, rawBatch([encodeRecord(message, 0, named)], { baseTimestamp }));
  }

  /** Returns the error code. */
  async function configureQueue(queue: string, settings: Record<string, string>): Promise<number> {
    const socket = await KafkaSocket.connect(port('kafka'));
    const configs = Object.entries(settings).map(([name, value]) => ({ name, value, configOperation: 0 }));
    const resources = [{ resourceType: 32, resourceName: queue, configs }];
    const reply = await socket.request(api.incrementalAlterConfigs, 1, { resources, validateOnly: false });
    return reply.responses[0]!.errorCode;
  }

  /** Makes the topic a source of the queue, and rejects its first records. */
  async function rejectJobs(queue: string, topic: string, count = 1): Promise<void> {
    const id = { topicId: hub.topics.get(topic)!.topicId, partition: 0 };
    expect(
      await hub.queues.ask('reset', queue, { offsets: [{ ...id, offset: 0 }], owner: undefined }),
    ).toEqual({});
    const worker = await hub.queues.worker(queue, 'member');
    for (let rejected = 0; rejected < count;) {
      const acquired = await worker.acquire({
        partitions: [id],
        recordsMax: count - rejected,
        waitMs: 10_000,
      });
      if ('error' in acquired) throw new Error(acquired.message);
      const { runs } = acquired.grants[0]!;
      const acknowledgements = runs.map((run) => ({ ...run, outcome: 'reject' as const }));
      await worker.acknowledge([{ ...id, acknowledgements }], 'atomic');
      rejected = runs.at(-1)!.lastOffset + 1;
    }
    await worker.close();
  }

  /** Waits until the queue has no backlog or has a problem, and returns the problem. */
  const queueProblem = (queue: string): Promise<string | null> =>
    eventually(async () => {
      const view = await hub.queues.ask('describe', queue, {});
      if ('error' in view || (view.backlog > 0 && view.problem === null)) throw new Error('still writing');
      return view.problem;
    });

  /** Starts a sink whose target answers with the status if a request has the first record, and else with 200. */
  async function startSink(source: string, status: number, settings = ''): Promise<SinkEndpoint> {
    const endpoint = await SinkEndpoint.start();
    endpoint.answer = ({ body }) => (body.includes('"offset":0,') ? status : 200);
    await reload(sinkToml(source, endpoint.url, `["${source}"]`, settings));
    onTestFinished(() => reload('').then(() => endpoint.close()));
    return endpoint;
  }

  async function reload(extra: string): Promise<void> {
    const result = await running.reload(configOf(mqttToml, toml + extra));
    expect(result.issues).toBeUndefined();
  }

  function useEventsTopic(topic: string | undefined): Promise<void> {
    mqttToml = topic === undefined ? '' : `client_events_topic = "${topic}"`;
    return reload('');
  }

  const emptyHeaders = ({ headers }: Message) => Array<string>(headers).fill('');
  const mqttFields = (message: Message) => ({
    payload: message.value,
    ...(message.headers > 0 && { properties: { userProperties: { '': emptyHeaders(message) } } }),
  });
  const httpHeaders = (message: Message) => emptyHeaders(message).map((name) => ({ name, value: '' }));
  const delivered = () => hub.delays?.queue && untilSummary(hub, { pending: 0 });
  const refusable = (error: Error) => expect(error.name).toBe('PolylogError');

  /** Each resolves when the message is stored or refused, or with `held` if the writer keeps it and reports a problem. */
  const writers = {
    'Kafka Produce': (topic, message) => produce(topic, message),
    async 'Kafka delayed'(topic, message) {
      await hub.delays!.open();
      await produce(DELAY_TOPIC, message, { [DELAY_HEADER.TOPIC]: topic, [DELAY_HEADER.DUE]: '1' });
      await delivered();
    },
    async 'MQTT PUBLISH'(topic, message) {
      const client = await connect(port('mqtt'));
      await publish(client, `${topic}/k`, mqttFields(message));
      await disconnect(client);
    },
    async 'MQTT delayed'(topic, message) {
      await writers['MQTT PUBLISH'](`$delayed/0/${topic}`, message);
      await delivered();
    },
    async 'MQTT will'(topic, message) {
      const willsRefused = () => running.logged.filter((line) => line.includes('mqtt-will-refused')).length;
      const refusedBefore = willsRefused();
      const will = { topic: `${topic}/k`, ...mqttFields(message) };
      // An oversized CONNECT is not answered.
      const client = await connect(port('mqtt'), { will }).catch(() => undefined);
      if (client?.connack.reasonCode !== 0) return;
      await disconnect(client, 0x04);
      await eventually(async () => {
        const isStored = (await recordsOf(hub, topic)).some(({ value }) => value === message.value);
        expect(isStored || willsRefused() > refusedBefore).toBe(true);
      });
    },
    async 'MQTT bridge'(topic, message) {
      const packet = publishPacket(`${topic}/k`, mqttFields(message));
      const { promise: acknowledged, resolve } = withResolver();
      const subscribe = (filters: string[], { socket, send }: MockConnection) => {
        setImmediate(() => {
          socket.on('data', (bytes) => bytes[0] === 0x40 && resolve());
          send(packet);
        });
        return filters.map(() => 1);
      };
      const remote = await startMockBroker({ subscribe });
      await reload(`[[bridge]]\nname = "b"\nurl = "mqtt://127.0.0.1:${remote.port}"\nin = ["${topic}/#"]\n`);
      await acknowledged;
      await reload('');
      remote.close();
    },
    'HTTP records': (topic, message) =>
      http('POST', `/api/v1/topics/${topic}/records`, { ...message, headers: httpHeaders(message) }),
    'HTTP publish': (topic, message) =>
      http('POST', '/api/v1/mqtt/publish', {
        topic: `${topic}/k`,
        payload: message.value,
        userProperties: httpHeaders(message),
      }),
    'embedded produce': (topic, message) =>
      embedded
        .produce(topic, { ...message, headers: emptyHeaders(message).map((name) => [name, ''] as const) })
        .catch(refusable),
    'embedded publish': (topic, message) =>
      embedded
        .publish(`${topic}/k`, message.value, { userProperties: { '': emptyHeaders(message) } })
        .catch(refusable),
    async 'schema rejects'(topic, message) {
      // Only the configuration file can name a validated rejects topic.
      const name = await createSource();
      const config = { ...VALIDATED, 'polylog.schema.rejects.topic': topic };
      await hub.topics.declare({ name, partitions: 1, config }, false);
      await produce(name, message);
    },
    async 'queue dead letter'(topic, message) {
      const source = await createSource();
      await store(hub, source, message);
      if ((await configureQueue(source, { [DEAD_LETTER_TOPIC]: topic, [COPY_RECORDS]: 'true' })) !== 0)
        return;
      await rejectJobs(source, source);
      return (await queueProblem(source)) && 'held';
    },
    async 'sink dead letter'(topic, message) {
      const source = await createSource();
      await store(hub, source, message);
      // A record is at fault only if the target accepts another.
      await store(hub, source, MESSAGE);
      await startSink(source, 422, `dead_letter_topic = "${topic}"`);
      return eventually(() => {
        const { deadLettered, error } = viewOf(broker, source);
        expect(deadLettered > 0 || error !== null).toBe(true);
        return error && 'held';
      });
    },
  } satisfies Record<string, (topic: string, message: Message) => Promise<unknown>>;

  return {
    ...running,
    ...{ clock, embedded, writers, http, create, createSource, deny, produce, produceBatch, useEventsTopic },
    ...{ configureQueue, rejectJobs, queueProblem, startSink },
  };
}

function withResolver() {
  let resolve!: () => void;
  const promise = new Promise<void>((done) => {
    resolve = done;
  });
  return { promise, resolve };
}
