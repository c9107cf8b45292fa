// Every reader against every kind of record and rule. A reader sees the row's MQTT topic unless the row has a cell for it.
import { beforeAll, describe, expect, it } from 'vitest';
import { createClient } from '../../../src/embedded/client.ts';
import { connect, subscribe } from '../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../helpers/raw-mqtt.ts';
import { SinkEndpoint } from '../../helpers/sink-endpoint.ts';
import { eventually } from '../../helpers/wait.ts';
import { sinkToml } from '../../src/features/sinks/sink-hub.ts';
import { leave, PERSISTENT } from '../mqtt/sessions/persistence/sessions-fixture.ts';
import { BASE, type KafkaRecord, type MappedHub, rule, startMappedHub } from './hub-fixture.ts';

const DELIVERY = ['live', 'offline', 'replay', 'shared', 'retained', '$last', 'queue'] as const;
const VIEWS = ['lastValues', 'series', 'consume', 'csv', 'filteredSink', 'sink', 'embedded'] as const;
type Reader = (typeof DELIVERY)[number] | (typeof VIEWS)[number];

/** The reader does not get the record, or gets it without an MQTT topic. */
const NONE = '';
const UNDELIVERED = Object.fromEntries(DELIVERY.map((reader) => [reader, NONE]));
/** The Kafka topic has a column or header of its own. */
const NAME_ONLY = { csv: NONE, sink: NONE };
/** The embedding API's `mqttTopic` tells publishes from other records. */
const NOT_PUBLISHED = { embedded: NONE };

type Row = [
  title: string,
  written: KafkaRecord & { isPublish?: true },
  mqttTopic: string,
  exceptions?: Partial<Record<Reader, string>>,
];

const publishIn = (topic: string) => ({ topic, isPublish: true }) as const;
const redirect = (topic: string, to: string, others = {}) => ({
  topic,
  headers: { 'mqtt.topic': to, ...others },
});
const COPIED = { 'mqtt.client-id': 'app' };

const ROWS: Row[] = [
  ['a publish', publishIn('plant'), 'plant/1/temp'],
  ['a key', { topic: 'plant', key: 'plant/2/temp' }, 'plant/2/temp'],
  ['a header', redirect('plant', 'plant/3/temp'), 'plant/3/temp'],
  ['a redirect', redirect('enriched', 'plant/7/temp'), 'plant/7/temp'],
  ['a reply', redirect('replies', 'app/1', { ...COPIED, 'mqtt.response-topic': 'app/1' }), 'app/1'],
  ['an ordinary key', { topic: 'orders', key: '17' }, 'orders', NAME_ONLY],
  // A sink without filters passes the header on, because another hub may have set it.
  ['an invalid header', redirect('invalid', 'a/+'), 'invalid', { csv: NONE, sink: 'a/+' }],
  [
    'an ignored copy',
    redirect('dead', 'plant/8/temp', COPIED),
    'dead',
    { csv: NONE, retained: NONE, sink: 'plant/8/temp' },
  ],
  ['a noncharacter in a key', { topic: 'odd', key: 'odd/\uffff' }, 'odd', NAME_ONLY],
  ['an overflowed publish', publishIn('__mqtt_overflow'), '$aws/1'],
  ['a publish under a rule', publishIn('states'), 'device/1/state'],
  ['a key under a rule', { topic: 'states', key: '2' }, 'device/2/state'],
  ['a key in the topic that a rule overrides', { topic: 'device', key: 'device/3/state' }, 'device/3/state'],
  ['a dotted name', { topic: 'erp.orders.new' }, 'erp/orders/new'],
  ['an inbound publish', publishIn('audits'), 'audit/1', UNDELIVERED],
  ['an inbound redirect', redirect('enriched', 'audit/2'), 'audit/2', UNDELIVERED],
  ['an outbound key', { topic: 'notice', key: 'notice/1' }, 'notice/1'],
  ['a publish before a new rule', publishIn('meter'), 'meter/1'],
  ['a publish before its rule moved', publishIn('commands'), 'valve/1/set'],
  ['a key before its rule moved', { topic: 'commands', key: '2' }, 'valve/2/set'],
  ['a minimally escaped publish', publishIn('hall_01_line_a_b'), 'hall/01/a_b'],
  ['a minimally escaped name', { topic: 'hall_02_line_3' }, 'hall/02/3'],
  [
    'an ambiguous name with a key',
    { topic: 'hall_a_line_b_line_c', key: 'hall/a_line_b/c' },
    'hall/a_line_b/c',
  ],
  ['an uplink publish', publishIn('uplink'), 'fleet/1', UNDELIVERED],
  ['a downlink key', { topic: 'downlink', key: 'fleet/2' }, 'fleet/2'],
  ['a downlink header', redirect('downlink', 'fleet/3'), 'fleet/3'],
];

const CONFIG = [
  BASE,
  rule('device/{id}/state', { topic: 'states', key: '{id}' }),
  rule('erp/#', { preset: 'dotted' }),
  rule('audit/#', { topic: 'audits', direction: 'in' }),
  rule('notice/#', { direction: 'out' }),
  rule('hall/{h}/{l}', { topic: 'hall_{h}_line_{l}', escape: 'minimal' }),
  rule('fleet/#', { topic: 'uplink', direction: 'in' }),
  rule('fleet/#', { topic: 'downlink', direction: 'out' }),
].join('');
const BEFORE = CONFIG + rule('valve/{id}/set', { topic: 'commands', key: '{id}' });
const AFTER =
  CONFIG +
  rule('valve/{id}/set', { topic: 'commands-v2', key: '{id}' }) +
  rule('meter/#', { topic: 'meters' });

const TOPICS = [...new Set(ROWS.map(([, { topic }]) => topic))];
/** Each Kafka topic ends with a record on this MQTT topic, after which a reader has passed all its rows. */
const END = 'end';
const FILTERS = [...ROWS.map(([, , mqttTopic]) => mqttTopic), END];

let running: MappedHub;
let endpoint: SinkEndpoint;

async function start(): Promise<() => Promise<void>> {
  running = await startMappedHub(BEFORE);
  return () => running.stop();
}

/** A row's value is its index. */
type Seen = [mqttTopic: string, value: string][];

const messagesOf = ({ received }: RawMqtt): Seen =>
  received.flatMap((packet) => (packet.cmd === 'publish' ? [[packet.topic, `${packet.payload}`]] : []));

const untilEnd = (read: () => Seen, ends = TOPICS.length): Promise<Seen> =>
  eventually(() => {
    expect(read().filter(([topic]) => topic === END)).toHaveLength(ends);
    return read();
  });

async function subscriber(prefix: string, options = {}): Promise<RawMqtt> {
  const client = await connect(running.port('mqtt'), options);
  // A replay would otherwise start with the retained messages.
  const rh = prefix.startsWith('$replay/') ? 2 : 0;
  expect(
    await subscribe(client, ...FILTERS.map((filter) => ({ topic: prefix + filter, qos: 1, rh }) as const)),
  ).toEqual(FILTERS.map(() => 1));
  return client;
}

const delivered = (client: RawMqtt, ends?: number) => untilEnd(() => messagesOf(client), ends);

const sent = (path: string): Seen =>
  endpoint.accepted
    .filter((request) => request.path.endsWith(path))
    .map(({ headers, body }) => [decodeURI(`${headers['polylog-mqtt-topic'] ?? NONE}`), `${body}`]);

async function collect(names: readonly string[], read: (name: string) => Promise<Seen>): Promise<Seen> {
  const seen: Seen = [];
  for (const name of names) if (name !== END) seen.push(...(await read(name)));
  return seen;
}

const linesOf = async (command: string) =>
  (await running.run(command)).out.split(/\r?\n/).filter((line) => line !== '');

const embedded = () => createClient(running.hub, running.broker.messaging!);

async function writeRows(): Promise<void> {
  for (const [index, [title, written, mqttTopic]] of ROWS.entries()) {
    const headers = { ...written.headers, 'mqtt.retain': '1' };
    if (written.isPublish) await embedded().publish(mqttTopic, `${index}`, { qos: 1, retain: true });
    else expect(await running.produce({ ...written, headers }, `${index}`), title).toBe(0);
  }
  await Promise.all(
    TOPICS.map((topic) => running.produce(redirect(topic, END, { 'mqtt.retain': '1' }), END)),
  );
}

function expectColumn(reader: Reader, seen: Seen): void {
  const topicsOf = (index: number) => seen.flatMap(([topic, value]) => (value === `${index}` ? topic : []));
  expect(
    ROWS.map(([title], index) => `${title}: ${topicsOf(index)}`),
    reader,
  ).toEqual(
    ROWS.map(([title, { isPublish }, mqttTopic, exceptions]) => {
      const cells = { ...(!isPublish && NOT_PUBLISHED), ...exceptions };
      return `${title}: ${cells[reader] ?? mqttTopic}`;
    }),
  );
}

describe('readers that start before the writes', () => {
  beforeAll(start);

  it('agree on every MQTT topic', async () => {
    const { hub, port } = running;
    const live = await subscriber('');
    const shared = await subscriber('$share/group/');
    const device = { clientId: 'device', ...PERSISTENT };
    await leave(await subscriber('', device));
    const workers = await Promise.all(
      ROWS.map(async ([, , filter], index) => {
        const worker = await connect(port('mqtt'));
        expect(await subscribe(worker, `$queue/q${index}/${filter}`)).toEqual([1]);
        return worker;
      }),
    );
    await writeRows();
    await running.reload(AFTER);

    expectColumn('live', await delivered(live));
    expectColumn('shared', await delivered(shared));
    expectColumn('offline', await delivered(await connect(port('mqtt'), device)));
    for (const [index, worker] of workers.entries())
      await eventually(async () =>
        expect(await hub.queues.ask('describe', `q${index}`, {})).toMatchObject({
          backlog: messagesOf(worker).length,
        }),
      );
    expectColumn('queue', workers.flatMap(messagesOf));
    const { partitions } = await hub.queues.ask('describe', 'q0', {});
    expect(partitions.map(({ topic }) => topic).sort()).toEqual(['__mqtt_overflow', 'enriched', 'plant']);
  });
});

describe('readers of the stored records', () => {
  beforeAll(async () => {
    const stop = await start();
    endpoint = await SinkEndpoint.start();
    await writeRows();
    const sink = (name: string, extra = '') =>
      sinkToml(name, `${endpoint.url}/${name}`, JSON.stringify(TOPICS), `format = "raw"\n${extra}`);
    await running.reload(AFTER + sink('all') + sink('some', `mqtt = ${JSON.stringify(FILTERS)}`));
    return () => stop().then(() => endpoint.close());
  });

  const readers: Record<Exclude<Reader, 'live' | 'shared' | 'offline' | 'queue'>, () => Promise<Seen>> = {
    replay: async () => delivered(await subscriber('$replay/earliest/')),
    retained: async () => delivered(await subscriber(''), 1),
    $last: async () => delivered(await subscriber('$last/'), 1),
    lastValues: () =>
      collect(FILTERS, async (filter) => {
        const { items } = await (
          await fetch(`${running.url}/api/v1/mqtt/last-values?filter=${filter}`)
        ).json();
        return items.map(({ topic, value }) => [topic, value]);
      }),
    series: () =>
      collect(FILTERS, async (filter) => (await running.series(filter)).map((text) => text.split(' '))),
    consume: () =>
      collect(FILTERS, async (filter) =>
        (await linesOf(`consume ${filter}/#`)).map((line) => [filter, JSON.parse(line).value]),
      ),
    csv: () =>
      collect(TOPICS, async (topic) =>
        (await linesOf(`consume ${topic} --format csv`)).map((line) => [
          line.split(',')[5]!,
          line.split(',')[7]!,
        ]),
      ),
    filteredSink: () => untilEnd(() => sent('/some')),
    sink: () => untilEnd(() => sent('/all')),
    embedded: () =>
      collect(TOPICS, async (topic) => {
        const records: Seen = [];
        for await (const { mqttTopic, value } of embedded().consume(topic, { follow: false }))
          records.push([mqttTopic ?? NONE, `${value}`]);
        return records;
      }),
  };

  it.each(Object.entries(readers))('agree on every MQTT topic: %s', async (reader, read) => {
    expectColumn(reader as Reader, await read());
  });

  it('search no topic that cannot match', () => {
    expect(running.topicsFor('hall/02/+')).toEqual(['__mqtt_overflow', 'hall_02_line_3']);
  });
});
