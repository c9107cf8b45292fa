// Bindings, plain Protobuf, wills and the subject strategy.
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { writeSchemaId } from '../../../../../src/features/schemas/formats/wire.ts';
import { connect, publish } from '../../../../helpers/mqtt-operations.ts';
import { RawKafka, recordBatch } from '../../../../helpers/raw-kafka.ts';
import { rawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { registryAt } from '../../../../helpers/schema-registry.ts';
import { type SecureHub, startSecureHub } from '../../../../helpers/secure-hub.ts';

const INVALID = 0x99;
const INVALID_RECORD = 87;
const PROBE =
  'syntax = "proto3"; package lab; message Other { string name = 2; } message Reading { int32 celsius = 1; }';

const binding = (mqtt: string, subject: string, message = '') =>
  `[[schema_binding]]\nmqtt = "${mqtt}"\nsubject = "${subject}"\n${message && `message = "${message}"\n`}`;
const BASE = `${['mqtt', 'kafka', 'http']
  .map((name) => `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\n`)
  .join('')}[topics]\nstate_partitions = 1\n[mqtt]\ndelayed_publish = true\n`;
const CONFIG = [
  BASE,
  '[[mapping]]\nmatch = "{device}/state"\ntopic = "states"\nkey = "{device}"\n',
  binding('plant/boiler/temp', 'text'),
  binding('plant/+/temp', 'temperature'),
  binding('+/state', 'temperature'),
  binding('fresh/+/temp', 'temperature'),
  binding('mill/+/temp', 'temperature'),
  binding('lab/+/probe', 'probe', 'Reading'),
].join('');

let hub: SecureHub;
let url: string;
let probeId: number;

async function register(subject: string, schemaType: string, schema: string): Promise<number> {
  const { status, body } = await registryAt(url)(`POST /subjects/${subject}/versions`, {
    schemaType,
    schema,
  });
  expect(status).toBe(200);
  return body.id;
}

const create = (name: string, config = {}) =>
  hub.hub.topics.create({ name, partitions: 1, replicationFactor: 1, config });

async function publisher() {
  const client = await connect(hub.port('mqtt'));
  return async (topic: string, payload: string | Buffer) =>
    (await publish(client, topic, { payload })) & 0x80 && INVALID;
}

async function withKafka<Result>(use: (kafka: RawKafka) => Promise<Result>): Promise<Result> {
  const kafka = await RawKafka.connect(hub.port('kafka'));
  return use(kafka).finally(() => kafka.close());
}

function produce(topic: string, value: string | Buffer, key?: string, mqttTopic?: string) {
  const headers = mqttTopic === undefined ? [] : [['mqtt.topic', Buffer.from(mqttTopic)] as const];
  const batch = recordBatch([
    { key: key === undefined ? null : Buffer.from(key), value: Buffer.from(value), headers },
  ]);
  return withKafka(async (kafka) => (await kafka.produce(topic, 0, batch)).error);
}

async function connackOf(version: 4 | 5, topic: string, payload: string) {
  const client = await rawMqtt(hub.port('mqtt'), version);
  const will = { topic, payload: Buffer.from(payload), qos: 1, retain: false } as const;
  client.send({ cmd: 'connect', protocolVersion: version, clientId: '', clean: true, keepalive: 0, will });
  const connack = await client.expect('connack');
  client.send({ cmd: 'disconnect' });
  return connack;
}

beforeAll(async () => {
  hub = await startSecureHub(CONFIG);
  url = `http://127.0.0.1:${hub.port('http')}`;
  await create('plant', { 'polylog.schema.validation': 'true' });
  await register('temperature', 'JSON', '{"type":"number"}');
  await register('text', 'JSON', '{"type":"string"}');
  probeId = await register('probe', 'PROTOBUF', PROBE);
});
afterAll(() => hub.stop());

it('selects the subject by the first matching binding, and checks no other MQTT topic while the topic has no subject', async () => {
  const send = await publisher();
  expect(await send('plant/1/temp', '21.5')).toBe(0);
  expect(await send('plant/1/temp', '"hot"')).toBe(INVALID);
  expect(await send('plant/boiler/temp', '"hot"')).toBe(0);
  expect(await send('plant/boiler/temp', '21.5')).toBe(INVALID);
  expect(await send('plant/1/status', 'offline')).toBe(0);
  expect(await send('$delayed/60/plant/1/temp', '"hot"')).toBe(INVALID);
  expect(await send('$delayed/60/plant/1/status', 'offline')).toBe(0);
  const { items } = await (await fetch(`${url}/api/v1/validation?topic=plant`)).json();
  expect(items[0].bindings).toContainEqual({ mqtt: 'plant/+/temp', subject: 'temperature' });
});

it("applies a validated topic's own subject to the messages that match no binding", async () => {
  const validation = async () => (await (await fetch(`${url}/api/v1/validation?topic=mill`)).json()).items[0];
  await create('mill');
  await register('mill-value', 'JSON', '{"type":"object"}');
  const send = await publisher();
  // The binding alone does not bring the subject into force.
  expect(await send('mill/1/speed', 'fast')).toBe(0);
  expect(await validation()).not.toHaveProperty('checksUnbound');

  await hub.reload(`${CONFIG}[[topic]]\nname = "mill"\nconfig = { "polylog.schema.validation" = true }\n`);
  onTestFinished(async () => void (await hub.reload(CONFIG)));
  expect([await send('mill/1/speed', 'fast'), await send('mill/1/speed', '{}')]).toEqual([INVALID, 0]);
  expect([await send('mill/1/temp', '{}'), await send('mill/1/temp', '21')]).toEqual([INVALID, 0]);
  expect([await produce('mill', 'fast'), await produce('mill', '{}')]).toEqual([INVALID_RECORD, 0]);
  expect(await send('$delayed/60/mill/1/speed', 'fast')).toBe(INVALID);
  expect(await validation()).toMatchObject({ checksUnbound: true });

  expect(await connackOf(4, 'mill/1/status', 'offline')).toMatchObject({ returnCode: 0 });
  const device = await connect(hub.port('mqtt'), { will: { topic: 'mill/1/status', payload: 'offline' } });
  expect(device.connack.reasonCode).toBe(0);
  device.socket.destroy();
  await expect.poll(() => hub.logged.join()).toContain('mqtt-will-refused');
});

it('validates a mapped topic that has no validation config, in either protocol', async () => {
  const send = await publisher();
  expect([await send('pump/state', 'on'), await send('pump/state', '1')]).toEqual([INVALID, 0]);
  expect([await produce('states', 'on', 'pump'), await produce('states', '1', 'pump')]).toEqual([
    INVALID_RECORD,
    0,
  ]);
});

it.each([
  ['its key', 'plant/1/temp', undefined, INVALID_RECORD],
  ['its header', 'any', 'plant/1/temp', INVALID_RECORD],
  ['its key, although its header names an unbound topic', 'plant/1/temp', 'plant/1/status', INVALID_RECORD],
  ['its key, although its header is invalid', 'plant/1/temp', 'plant/#', INVALID_RECORD],
  ['no binding', 'plant/1/status', undefined, 0],
  ['no MQTT topic', undefined, undefined, 0],
])('checks a Kafka record by %s', async (_title, key, header, error) => {
  expect(await produce('plant', 'junk', key, header)).toBe(error);
});

it('checks an HTTP record by its key', async () => {
  const append = (key: string) =>
    fetch(`${url}/api/v1/topics/plant/records`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ key, value: 'junk' }),
    });
  expect((await append('plant/1/temp')).status).toBe(422);
  expect((await append('plant/1/status')).status).toBeLessThan(300);
});

it('accepts plain Protobuf of the bound message type, and stamps it for deserializers', async () => {
  const send = await publisher();
  const reading = Buffer.from([0x08, 0x15]);
  const framed = (index: number) => Buffer.concat([writeSchemaId({ id: probeId }, [index]), reading]);
  expect(await send('lab/1/probe', reading)).toBe(0);
  expect(await send('lab/1/probe', framed(1))).toBe(0);
  for (const invalid of ['offline', 'hi', Buffer.from([0x08]), framed(0)])
    expect(await send('lab/1/probe', invalid)).toBe(INVALID);
  const [plain] = await withKafka((kafka) => kafka.fetchAll('lab', 0));
  expect(plain!.value).toEqual(reading);
  expect(Object.fromEntries(plain!.headers)['__value_schema_id']).toEqual(
    writeSchemaId({ id: probeId }, [1]),
  );
  const lines = await (await fetch(`${url}/api/v1/topics/lab/records?from=earliest&decode=json`)).text();
  expect(JSON.parse(lines.split('\n')[0]!).decodedValue.data).toEqual({ celsius: 21 });
});

it("reads plain Protobuf as the schema's first message on a topic without bindings", async () => {
  await create('depths', { 'polylog.schema.validation': 'true' });
  await register('depths-value', 'PROTOBUF', 'syntax = "proto3"; message Depth { int32 metres = 1; }');
  expect(await produce('depths', Buffer.from([0x08, 0x15]))).toBe(0);
  expect(await produce('depths', '{"metres":21}')).toBe(INVALID_RECORD);
});

it('refuses an invalid will at CONNECT, also before its topic exists', async () => {
  expect(await connackOf(5, 'plant/1/status', 'offline')).toMatchObject({ reasonCode: 0 });
  expect(await connackOf(5, 'plant/1/temp', '0')).toMatchObject({ reasonCode: 0 });
  expect(await connackOf(4, 'plant/1/temp', 'offline')).toMatchObject({ returnCode: 5 });
  for (const topic of ['plant/1/temp', '$delayed/5/plant/1/temp', 'fresh/1/temp'])
    expect(await connackOf(5, topic, 'offline')).toMatchObject({
      reasonCode: INVALID,
      properties: { reasonString: expect.stringContaining('"temperature"') },
    });
  await connackOf(5, 'unbound/1/temp', 'offline');
  expect(hub.hub.topics.get('unbound')).toBeUndefined();
});

it("admits a bridge's state will if every topic is validated", async () => {
  await hub.reload(BASE.replace('[mqtt]', 'config."polylog.schema.validation" = true\n[mqtt]'));
  onTestFinished(async () => void (await hub.reload(CONFIG)));
  expect(await connackOf(4, 'anywhere/state', '0')).toMatchObject({ returnCode: 5 });
  expect(await connackOf(4, '$SYS/broker/connection/edge/state', '0')).toMatchObject({ returnCode: 0 });
});

it('accepts the subjects of record names only with the strategy topic-record-name', async () => {
  const validated = { 'polylog.schema.validation': 'true' };
  await create('shop', { ...validated, 'polylog.schema.subject.strategy': 'topic-record-name' });
  await create('shop-eu', validated);
  const framed = async (subject: string) => {
    const id = await register(subject, 'JSON', JSON.stringify({ title: subject }));
    return Buffer.concat([writeSchemaId({ id }), Buffer.from('1')]);
  };
  for (const subject of ['shop-com.example.Order', 'shop-order-created', 'shop-value'])
    expect(await produce('shop', await framed(subject))).toBe(0);
  for (const subject of ['shop-key', 'shop-eu-Order', 'shop-us-value', 'shopping-Order'])
    expect(await produce('shop', await framed(subject))).toBe(INVALID_RECORD);
  expect(await produce('shop-eu', await framed('shop-eu-Order'))).toBe(INVALID_RECORD);
});

it('applies a reload to connected clients', async () => {
  const send = await publisher();
  const reading = Buffer.from([0x08, 0x15]);
  const verdicts = async () => [await send('yard/a', '1'), await send('yard/a', reading)];
  const after = async (text: string) => hub.reload(CONFIG + text).then(verdicts);
  expect(await verdicts()).toEqual([0, 0]);
  expect(await after(binding('yard/#', 'temperature'))).toEqual([0, INVALID]);
  expect(await after(binding('yard/#', 'probe', 'lab.Reading'))).toEqual([INVALID, 0]);
  expect(await after(binding('yard/#', 'probe', 'Other'))).toEqual([INVALID, INVALID]);
  expect(await after(binding('yard/b', 'probe', 'Other'))).toEqual([0, 0]);
  expect(await after('')).toEqual([0, 0]);
  expect(hub.hub.topics.get('yard')!.config.validation).toBeUndefined();
});

it.each([
  [binding('plant/#/temp', 'a'), 'not a valid MQTT topic filter'],
  [binding('+/temp', 'a'), 'matches messages of any Kafka topic'],
  [binding('plant/#', 'a') + binding('plant/+/temp', 'b'), 'never applies'],
])('refuses the configuration %j', async (text, message) => {
  await expect(startSecureHub(BASE + text)).rejects.toThrow(message);
});
