// The engine and the HTTP writer on one hub. Each case has its own topics, sink and endpoint.
import { createHmac } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { SchemaLookup } from '../../../../src/features/schemas/decoding/schema-lookup.ts';
import { writeSchemaId } from '../../../../src/features/schemas/formats/wire.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { startHub, type TestHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { mqttJsOn } from '../../../helpers/mqtt-clients.ts';
import { avro, registryAt } from '../../../helpers/schema-registry.ts';
import { SinkEndpoint } from '../../../helpers/sink-endpoint.ts';
import { eventually } from '../../../helpers/wait.ts';
import { captureCommand } from '../../cli/run-command.ts';
import { publish, reloadSinks, sinkToml, untilView, viewOf } from './sink-hub.ts';

const STATE_TOML = '[topics]\nstate_partitions = 1\n';
const directory = temporaryDirectory();
let node: TestHub;
let endpoint: SinkEndpoint;

beforeAll(async () => {
  node = await startHub(directory.path, STATE_TOML);
});
beforeEach(async () => {
  endpoint = await SinkEndpoint.start();
});
afterEach(async () => {
  await reloadSinks(node.broker, '');
  await endpoint.close();
});
afterAll(async () => {
  await node.stop();
  directory.remove();
});

/** Runs one sink, by default on the topic of the same name. */
async function run(name: string, extra = '', topics = `["${name}"]`, url = endpoint.url): Promise<void> {
  await reloadSinks(node.broker, sinkToml(name, url, topics, extra));
  await eventually(() => expect(node.broker.sinks!.positions(name)).toBeDefined());
}

const write = (topic: string, ...values: (string | Buffer | null)[]) =>
  publish(node.broker.hub, topic, values);
const until = (name: string, expected: object) => untilView(node.broker, name, expected);
const untilValues = (...values: string[]) => eventually(() => expect(endpoint.values).toEqual(values));
const get = async (path: string) => (await fetch(node.adminUrl + path)).text();
const recordsOf = async (topic: string) =>
  (await get(`/api/v1/topics/${topic}/records?from=earliest`))
    .match(/^\{"topic".*/gm)!
    .map((line) => JSON.parse(line));
const command = (line: string) => captureCommand(line, '', { environment: { POLYLOG_ADMIN: node.adminUrl } });

it("sends records in the admin API's form, in batches of limited size", async () => {
  await write('forms', '{"a":"\\u0000"}', Buffer.from([0xff, 0]), null, '', "'); DROP TABLE x; --");
  await run('forms', 'batch_records = 2');
  await until('forms', { state: 'running', written: 5, lag: 0 });
  expect(endpoint.records).toEqual(await recordsOf('forms'));
  expect(endpoint.accepted.map(({ headers }) => headers['polylog-offset'])).toEqual(['0', '2', '4']);
  await run('forms', 'batch_size = "1KiB"\nformat = "ndjson"\nvalue_encoding = "json"');
  await write('forms', `"${'x'.repeat(2000)}"`, '{"n":\n1}', '2');
  await until('forms', { written: 8 });
  const lines = endpoint.accepted.slice(3).map(({ body }) => body.toString().match(/.+\n/g)!);
  expect(lines.map((batch) => batch.map((line) => JSON.parse(line).value))).toEqual([
    ['x'.repeat(2000)],
    [{ n: 1 }, 2],
  ]);
});

it('sends raw values of matching MQTT topics with signed requests', async () => {
  const settings = 'format = "raw"\nmqtt = ["plant/+/temp"]\nhmac_secret = "key"\nheaders = ["X-Site: 7"]';
  await run('raw', settings, '["plant"]', endpoint.url.replace('//', '//hub:p%40ss@'));
  const client = await mqttJsOn(node.mqttPort, 5);
  await client.publishAsync('plant/1/rpm', 'filtered', { qos: 1 });
  await client.publishAsync('plant/ü/temp', '21', { qos: 1, properties: { contentType: 'text/plain' } });
  await client.publishAsync('plant/2/rpm', 'filtered', { qos: 1 });
  await client.endAsync();
  await until('raw', { written: 1, lag: 0 });
  const [{ headers, body }] = endpoint.accepted as [(typeof endpoint.accepted)[0]];
  expect(body.toString()).toBe('21');
  expect(headers).toMatchObject({
    authorization: `Basic ${btoa('hub:p@ss')}`,
    'x-site': '7',
    'content-type': 'text/plain',
    'polylog-mqtt-topic': 'plant/%C3%BC/temp',
  });
  const [, seconds, signature] = /^t=(\d+),v1=(\w+)$/.exec(String(headers['polylog-signature']))!;
  const signed = `${headers['idempotency-key']}.${seconds}.21`;
  expect(signature).toBe(createHmac('sha256', 'key').update(signed).digest('hex'));
});

it('repeats the same batch through every kind of outage, and skips nothing', async () => {
  const redirect = { status: 307, headers: { location: '/elsewhere' } };
  const answers = [401, 404, 429, 500, 'disconnect', redirect] as const;
  endpoint.answer = () => answers[endpoint.requests.length - 1] ?? 503;
  await write('outage', 'a', 'b');
  await run('outage');
  await eventually(() => expect(endpoint.requests.length).toBeGreaterThan(answers.length));
  await write('outage', 'c');
  await until('outage', { state: 'retrying', error: expect.stringContaining('503'), lag: 3, written: 0 });
  expect(await get('/api/v1/problems')).toContain('sink-down');
  const metrics = await get('/metrics');
  for (const sample of [
    'up{sink="outage"} 0',
    'lag{sink="outage"} 3',
    'failures_total{sink="outage"}',
    'records_total{sink="outage",result="lost"} 0',
  ])
    expect(metrics).toContain(`polylog_sink_${sample}`);
  endpoint.answer = () => 200;
  await until('outage', { state: 'running', error: null, written: 3, skipped: 0 });
  expect(endpoint.values).toEqual(['a', 'b', 'c']);
  const attempts = endpoint.requests
    .slice(0, -1)
    .map(({ path, headers }) => path + headers['idempotency-key']);
  expect(new Set(attempts).size).toBe(1);
});

it('verifies an HTTPS endpoint, and presents a client certificate', async () => {
  const certificates = await createCertificates(directory.path);
  const { cert, key, ca } = certificates.server;
  await endpoint.close();
  endpoint = await SinkEndpoint.start({ cert, key, ca, requestCert: true });
  const { files } = await certificates.client('hub');
  const tls = Object.entries(files).map(([name, file]) => `tls.${name} = ${JSON.stringify(file)}\n`);
  await write('secure', 'a');
  await run('secure');
  await until('secure', { error: expect.stringContaining('name its authority in tls.ca') });
  await run('secure', `${tls.join('')}tls.server_name = "other.invalid"`);
  await until('secure', { error: expect.stringContaining('other.invalid') });
  expect(endpoint.requests).toEqual([]);
  await run('secure', tls.join(''));
  await untilValues('a');
});

it('resumes at the cursors of a backup, with new idempotency keys for reused offsets', async () => {
  const copy = temporaryDirectory();
  const succeed = async (line: string) =>
    expect(await captureCommand(line, '', { workingDirectory: copy.path })).toMatchObject({ exitCode: 0 });
  const original = await startHub(copy.path, STATE_TOML);
  let running = original;
  onTestFinished(() => running.stop().then(copy.remove));
  const toml = sinkToml('saved', endpoint.url, '["saved"]', 'batch_records = 1');
  await publish(original.broker.hub, 'saved', ['sent']);
  await reloadSinks(original.broker, toml);
  await untilView(original.broker, 'saved', { written: 1 });
  // The sink stops in the background, which stores its cursor.
  await reloadSinks(original.broker, '');
  await eventually(() => expect(original.broker.sinks!.positions('saved')).toBeUndefined());
  await publish(original.broker.hub, 'saved', ['unsent']);
  await succeed(`backup hub.tar --admin ${original.adminUrl}`);
  await publish(original.broker.hub, 'saved', ['not in the backup']);
  await reloadSinks(original.broker, toml);
  await untilValues('sent', 'unsent', 'not in the backup');
  await original.stop();

  rmSync(join(copy.path, 'data'), { recursive: true });
  await succeed('restore hub.tar data --skip-offsets 0');
  running = await startHub(copy.path, STATE_TOML + toml);
  await publish(running.broker.hub, 'saved', ['new']);
  await untilValues('sent', 'unsent', 'not in the backup', 'unsent', 'new');
  expect(endpoint.records.map(({ offset }) => offset)).toEqual([0, 1, 2, 1, 2]);
  const keys = endpoint.accepted.map(({ headers }) => headers['idempotency-key']);
  expect(keys.map((key) => keys.indexOf(key))).toEqual([0, 1, 2, 1, 4]);
});

it('aborts a write that times out', async () => {
  endpoint.answer = () => 'hang';
  await write('slow', 'a');
  await run('slow', 'timeout = "100ms"');
  await until('slow', { state: 'retrying', error: 'The target did not respond within 100ms.', lag: 1 });
});

it('isolates rejected records, and copies neither its own dead letters nor theirs again', async () => {
  endpoint.answer = ({ body }) => (body.includes('bad') ? { status: 422, body: 'no\r\ngood' } : 200);
  await write('mixed', 'a', 'bad1', 'b', 'c', 'bad2', 'bad3', 'd');
  const toml =
    sinkToml('mixed', endpoint.url, '["mixed*"]', 'dead_letter_topic = "mixed-dead"') +
    sinkToml('second', endpoint.url, '["mixed-dead"]', 'dead_letter_topic = "mixed-second"');
  await reloadSinks(node.broker, toml);
  await until('mixed', {
    written: 4,
    deadLettered: 3,
    failures: 0,
    partitions: 1,
    lastRejection: { offset: 5 },
  });
  await until('second', { held: 3 });
  await command('sinks release second');
  await until('second', { skipped: 3, deadLettered: 0, lag: 0 });
  expect(endpoint.values).toEqual(['a', 'b', 'c', 'd']);
  const letters = await recordsOf('mixed-dead');
  expect(letters).toMatchObject([{ value: 'bad1' }, { value: 'bad2' }, { value: 'bad3' }]);
  expect(letters[0].headers).toEqual(
    expect.arrayContaining([
      { name: 'polylog.dead-letter.offset', value: '1', valueEncoding: 'utf8' },
      {
        name: 'polylog.dead-letter.error',
        value: '422 Unprocessable Entity: no good',
        valueEncoding: 'utf8',
      },
    ]),
  );
  expect(await get('/api/v1/problems')).toContain('sink-dropping');
});

it('writes no dead letter to a validated topic', async () => {
  const config = { 'polylog.schema.validation': 'true' };
  await node.broker.hub.topics.create({ name: 'strict-dead', partitions: 1, replicationFactor: 1, config });
  endpoint.answer = ({ body }) => (body.includes('bad') ? 422 : 200);
  await write('strict', 'a', 'bad', 'b');
  await run('strict', 'dead_letter_topic = "strict-dead"');
  await until('strict', { error: expect.stringContaining('polylog.schema.validation'), deadLettered: 0 });
  expect(await command('sinks test strict')).toMatchObject({
    exitCode: 1,
    err: expect.stringMatching(/polylog\.schema\.validation.*set another dead_letter_topic/),
  });
});

it('fails its test while a compacted dead-letter topic blocks it, and names the fix', async () => {
  const config = { 'cleanup.policy': 'compact' };
  await node.broker.hub.topics.create({ name: 'keyless-dead', partitions: 1, replicationFactor: 1, config });
  endpoint.answer = ({ body }) => (body.includes('bad') ? 422 : 200);
  await run('keyless', 'dead_letter_topic = "keyless-dead"');
  expect(await command('sinks test keyless')).toMatchObject({ exitCode: 0 });
  await write('keyless', 'bad', 'good');
  await until('keyless', { error: expect.stringContaining('is compacted') });
  const { exitCode, err } = await command('sinks test keyless');
  expect(exitCode).toBe(1);
  expect(await command(/`polylog (.*)`/.exec(err)![1]!)).toMatchObject({ exitCode: 0 });
  expect(await command('sinks test keyless')).toMatchObject({ exitCode: 0 });
  await until('keyless', { state: 'running', deadLettered: 1, written: 1 });
});

it('shows the offset of the first held record behind filtered ones', async () => {
  endpoint.answer = () => 422;
  const client = await mqttJsOn(node.mqttPort, 5);
  await node.broker.hub.topics.create({ name: 'sieve', partitions: 1, replicationFactor: 1, config: {} });
  for (const level of 'aaaaabb') await client.publishAsync(`sieve/${level}`, 'x', { qos: 1 });
  await client.endAsync();
  await run('sieve', 'mqtt = ["sieve/b"]');
  await until('sieve', { held: 2 });
  expect((await command('sinks release sieve')).out).toMatch(/sieve +0 +5 +2/);
  await until('sieve', { state: 'running', skipped: 2, lag: 0 });
});

it.each([
  [400, ''],
  [413, ''],
  [422, ''],
  [422, 'dead_letter_topic = "denied-dead"'],
  [409, 'reject_statuses = [409]'],
])('skips nothing while the endpoint answers %i to everything %s', async (status, extra) => {
  const name = `denied-${status}-${extra.length}`;
  await run(name, extra);
  await write(name, 'before');
  await untilValues('before');
  endpoint.answer = ({ method }) => (method === 'HEAD' ? 200 : { status, body: 'wrong key' });
  await write(name, 'a', 'b', 'c');
  await until(name, {
    state: 'retrying',
    error: expect.stringContaining(`rejects every record that is waiting (${status}`),
    lastRejection: { offset: 1, reason: expect.stringContaining('wrong key') },
    lag: 3,
    held: 3,
  });
  expect(await get('/api/v1/problems')).toContain('sink-down');
  expect(await get('/metrics')).toContain(`polylog_sink_held_records{sink="${name}"} 3`);
  expect(await command(`sinks test ${name}`)).toMatchObject({ exitCode: 1 });
  endpoint.answer = () => 200;
  await until(name, { state: 'running', written: 4, skipped: 0, deadLettered: 0, held: 0 });
  expect(endpoint.values).toEqual(['before', 'a', 'b', 'c']);
});

it('gives up only the held records when an operator releases them', async () => {
  endpoint.answer = () => 422;
  await write('held', 'a', 'b');
  await run('held', 'dead_letter_topic = "held-dead"');
  await until('held', { held: 2 });
  expect((await command('sinks list')).out).toContain('Rejected records that are held: 2.');
  expect((await command('sinks release held --dry-run')).out).toMatch(/held +0 +0 +2/);
  const { failures } = viewOf(node.broker, 'held');
  await eventually(() => expect(viewOf(node.broker, 'held').failures).toBeGreaterThan(failures + 1));
  expect(await command('sinks release held')).toMatchObject({ exitCode: 0 });
  await until('held', { state: 'running', deadLettered: 2, held: 0, lag: 0 });
  expect(await recordsOf('held-dead')).toMatchObject([{ value: 'a' }, { value: 'b' }]);
  await write('held', 'c');
  await until('held', { state: 'retrying', deadLettered: 2, held: 1 });
});

it("gives up a partition's only record once the endpoint accepts another partition's", async () => {
  endpoint.answer = ({ body }) => (body.includes('bad') ? 409 : 200);
  await write('pair-a', 'bad');
  await run('pair', '', '["pair-*"]');
  await until('pair', { error: 'The server answered 409 Conflict.', held: 0 });
  await run('pair', 'reject_statuses = [409]', '["pair-*"]');
  await until('pair', { held: 1, skipped: 0 });
  await write('pair-b', 'good');
  await until('pair', { state: 'running', written: 1, skipped: 1, lag: 0 });
});

it.each([
  ['a timeout', 'hang', 'timeout = "1s"'],
  ['413', 413, ''],
] as const)('shrinks its batches after %s, and remembers the size', async (_cause, answer, extra) => {
  const name = `shrink-${answer}`;
  const values = Array.from({ length: 100 }, (_, index) => `${index}`.padEnd(200));
  endpoint.answer = ({ body }) => (body.length > 15_000 ? answer : 200);
  await write(name, ...values);
  await run(name, extra);
  await until(name, { written: 100 });
  await write(name, ...values, ...values);
  await until(name, { written: 300, skipped: 0 });
  expect(endpoint.values).toEqual([...values, ...values, ...values]);
  expect(endpoint.requests.length - endpoint.accepted.length).toBe(2);
});

it("keeps the URL's key out of every error, and values out of the log", async () => {
  endpoint.answer = ({ path, body }) => {
    const { searchParams } = new URL(path, endpoint.url);
    const key = searchParams.get('id')!;
    const forms = [key, encodeURIComponent(key), key.replace('/', '\\/'), key.replace('&', '&amp;')];
    const text = `${forms.join(' ')} ${searchParams.get('p')} private-value`;
    return body.includes('private-value') ? { status: 422, body: text } : 200;
  };
  await write('quoted', 'private-value');
  await run(
    'quoted',
    'dead_letter_topic = "quoted-dead"',
    '["quoted"]',
    `${endpoint.url}/?id=Kx%2fy+Qz%26w%3D&p=pin7`,
  );
  await until('quoted', { held: 1, error: expect.not.stringContaining('private-value') });
  await write('quoted', 'good');
  const reason = '422 Unprocessable Entity: *** *** *** *** *** private-value';
  await until('quoted', { deadLettered: 1, lastRejection: { reason } });
  expect(JSON.stringify(await recordsOf('quoted-dead'))).toContain(reason);
  expect(node.logged.join()).toMatch(/sink-record-rejected [^}]*"quoted"[^}]*422/);
  expect(node.logged.join()).not.toMatch(/private-value|Kx|pin7/);
});

it('sends decoded values, rejects undecodable ones, and waits for an unavailable registry', async () => {
  const { body } = await registryAt(node.adminUrl)(
    'POST /subjects/avro-value/versions',
    avro('Reading', 'unit'),
  );
  const framed = (payload: string) => Buffer.concat([writeSchemaId({ id: body.id }), Buffer.from(payload)]);
  await write('avro', framed('\x02C'), framed('\x08'), 'plain', framed('\x02F'));
  await run('avro', 'decode = true');
  await until('avro', {
    written: 3,
    skipped: 1,
    lastRejection: { reason: expect.stringContaining('cannot be decoded') },
  });
  expect(endpoint.records).toMatchObject([
    { value: { unit: 'C' }, valueEncoding: 'json' },
    { value: 'plain', valueEncoding: 'utf8' },
    { value: { unit: 'F' } },
  ]);

  vi.spyOn(SchemaLookup.prototype, 'cached').mockReturnValue(undefined);
  vi.spyOn(SchemaLookup.prototype, 'find').mockResolvedValue('unavailable');
  onTestFinished(() => void vi.restoreAllMocks());
  await write('paused', 'before', framed('\x02K'), 'after');
  await run('paused', 'decode = true\nformat = "raw"');
  await until('paused', {
    written: 1,
    lag: 2,
    held: 0,
    error: expect.stringContaining('registry is unavailable'),
  });
  vi.restoreAllMocks();
  await until('paused', { state: 'running', written: 3, skipped: 0 });
  const { headers, body: sent } = endpoint.accepted.at(-2)!;
  expect([headers['content-type'], `${sent}`]).toEqual(['application/json', '{"unit":"K"}']);
});

it('sends the records that match where, counts the others, and rejects those that it cannot evaluate', async () => {
  const { body } = await registryAt(node.adminUrl)('POST /subjects/hot-value/versions', avro('Hot', 'unit'));
  const framed = (payload: string) => Buffer.concat([writeSchemaId({ id: body.id }), Buffer.from(payload)]);
  const deep = `{"unit":"C","a":${'['.repeat(1001)}${']'.repeat(1001)}}`;
  await write('hot', '{"unit":"F"}', '{"unit":"C"}', 'online', null, framed('\x02C'), framed('\x02F'));
  await run('hot', 'where = "unit = C"\nvalue_encoding = "base64"');
  await until('hot', { written: 2, filtered: 4, lost: 0, lag: 0 });
  expect(endpoint.records.map(({ offset }) => offset)).toEqual([1, 4]);
  expect(endpoint.records[1]!.value).toBe(framed('\x02C').toString('base64'));

  await write('hot', framed('\x08'), deep);
  await until('hot', { held: 2, skipped: 0 });
  await write('hot', '{"unit":"F"}');
  await until('hot', { state: 'running', written: 2, filtered: 5, skipped: 2, lag: 0 });
  expect((await command('sinks given-up hot')).out).toMatch(/cannot be decoded\n.*too large for where/);
  expect(await get('/metrics')).toContain('sink_records_total{sink="hot",result="filtered"} 5');

  vi.spyOn(SchemaLookup.prototype, 'cached').mockReturnValue(undefined);
  vi.spyOn(SchemaLookup.prototype, 'find').mockResolvedValue('unavailable');
  onTestFinished(() => void vi.restoreAllMocks());
  await write('hot', framed('\x02C'));
  await until('hot', { lag: 1, held: 0, error: expect.stringContaining('registry is unavailable') });
  vi.restoreAllMocks();
  await until('hot', { state: 'running', written: 3, filtered: 5, skipped: 2 });
});

it('restores the order if the endpoint recovers while later records are tried', async () => {
  endpoint.answer = () => (endpoint.requests.length === 1 ? 400 : 200);
  await write('repaired', 'a', 'b', 'c');
  await run('repaired', 'batch_records = 1');
  await until('repaired', { written: 3, skipped: 0 });
  expect(endpoint.values).toEqual(['b', 'a', 'b', 'c']);
});

it('skips records for a 400 once the endpoint accepts a later one', async () => {
  endpoint.answer = ({ body }) => (body.includes('bad') ? 400 : 200);
  await write('picky', 'bad', 'bad');
  await run('picky');
  await until('picky', { state: 'retrying', skipped: 0, lag: 2 });
  await write('picky', 'a', 'bad', 'bad', 'bad', 'b', 'c', 'bad');
  await until('picky', { state: 'running', written: 3, skipped: 6, lag: 0 });
  expect(endpoint.values).toEqual(['a', 'b', 'c']);
});

it('gives up at most ten records for one request that a flapping endpoint accepts', async () => {
  const values = Array.from({ length: 40 }, (_, index) => `${index}`);
  endpoint.answer = ({ headers }) =>
    headers['polylog-offset'] === '40' && endpoint.accepted.length === 0 ? 200 : 422;
  await write('flapping', ...values, 'lucky');
  await run('flapping');
  await eventually(() => expect(endpoint.values).toEqual(['lucky']));
  await write('flapping', 'last');
  await until('flapping', { state: 'retrying', skipped: 10, held: 32 });
  endpoint.answer = () => 200;
  await until('flapping', { state: 'running', lag: 0, skipped: 10 });
  expect(endpoint.values).toEqual(['lucky', ...values.slice(10), 'lucky', 'last']);
});

it('does not count a record that was accepted before an outage', async () => {
  const answers = [422, 200, 503];
  endpoint.answer = () => answers[endpoint.requests.length - 1] ?? 422;
  await write('relapse', 'a', 'b');
  await run('relapse', 'batch_records = 1');
  await until('relapse', { held: 2, skipped: 0 });
  endpoint.answer = () => 200;
  await until('relapse', { state: 'running', lag: 0, skipped: 0 });
  expect(endpoint.values).toEqual(['b', 'a', 'b']);
});

it('passes a long run of bad records with few repeats of the good one behind it', async () => {
  endpoint.answer = ({ body }) => (body.includes('bad') ? 422 : 200);
  await write('run', ...Array<string>(50).fill('bad'), 'good');
  await run('run');
  await until('run', { state: 'running', lag: 0, skipped: 50, written: 1 });
  expect(endpoint.values).toEqual(['good', 'good', 'good']);
});

it('sends neither open nor aborted transactions', async () => {
  await run('committed');
  await write('committed', 'before');
  const partition = node.broker.hub.topics.partition('committed', 0)!;
  const begin = (producerId: number, value: Buffer) => {
    const producer = { producerId, producerEpoch: 0, baseSequence: 0, recordCount: 1, transactional: true };
    const appended = partition.append({ acks: 'flushed', ...producer }, (writer) => {
      writer.startRecord(0, value, -1, -1, 0);
      writer.endRecord(value, 0, value.length, null);
    });
    expect(appended.refused).toBeUndefined();
  };
  const end = (producerId: number, outcome: 'commit' | 'abort') =>
    partition.endTransaction({ producerId, producerEpoch: 0, outcome, coordinatorEpoch: 0 });
  begin(1, Buffer.from('aborted'));
  begin(2, Buffer.from('committed'));
  await write('committed', 'after');
  await end(2, 'commit');
  await untilValues('before');
  await end(1, 'abort');
  await until('committed', { written: 3, lag: 0 });
  expect(endpoint.values).toEqual(['before', 'committed', 'after']);
});

it('applies `from` only to existing topics, and follows new, extended and re-created ones', async () => {
  const { hub } = node.broker;
  await write('new-a', 'old');
  await run('new', 'from = "latest"', '["new-*"]');
  await write('new-a', 'a');
  await until('new', { written: 1 });
  await reloadSinks(node.broker, '');
  await write('new-b', 'b');
  await run('new', 'from = "latest"', '["new-*"]');
  await untilValues('a', 'b');
  await hub.topics.addPartitions('new-a', 2);
  await publish(hub, 'new-a', ['extended'], 1);
  await untilValues('a', 'b', 'extended');
  await hub.topics.delete('new-a');
  await write('new-a', 'again');
  await untilValues('a', 'b', 'extended', 'again');
  await until('new', { partitions: 2, lost: 0, state: 'running' });
});

it('counts the records that were deleted during an outage', async () => {
  endpoint.answer = () => 503;
  await write('gap', 'a', 'b', 'c');
  await run('gap');
  await node.broker.hub.topics.partition('gap', 0)!.deleteRecords(2);
  await until('gap', { lost: 2, lag: 1 });
  expect((await command('sinks list')).out).toMatch(/^gap .* <=2$/m);
  endpoint.answer = () => 200;
  await untilValues('c');
  expect(node.logged.join('\n')).toMatch(/sink-records-lost .*"fromOffset":0,"toOffset":2/);
});

it('says so if no topic matches', async () => {
  await run('typo');
  expect((await command('sinks list')).out).toContain('typo: No topic matches typo yet.');
});

it('lists, tests and resets a sink from the command line without showing secrets', async () => {
  endpoint.answer = ({ method, path, headers }) =>
    method === 'HEAD' ? 401 : { status: 422, body: `${path} ${headers.authorization}` };
  await write('cli', 'a');
  await run(
    'cli',
    'headers = ["Authorization: Bearer header-secret"]',
    '["cli"]',
    `${endpoint.url}/path-secret?t=query-secret`,
  );
  await until('cli', { held: 1 });
  await command('sinks release cli');
  await until('cli', { skipped: 1 });
  const { out } = await command('sinks list');
  expect(out).toContain('cli/0 offset 0: 422 Unprocessable Entity: *** ***');
  expect(out + JSON.stringify(viewOf(node.broker, 'cli')) + node.logged.join()).not.toContain('-secret');
  expect(await command('sinks test cli')).toMatchObject({ exitCode: 1, err: expect.stringContaining('401') });
  endpoint.answer = () => 200;
  expect(await command('sinks test cli')).toMatchObject({ exitCode: 0 });
  expect((await command('sinks reset cli --to earliest --dry-run')).out).toMatch(/cli +0 +1 +0/);
  expect(node.broker.sinks!.positions('cli')).toMatchObject([{ offset: 1 }]);
  expect(await command('sinks reset cli --to earliest')).toMatchObject({ exitCode: 0 });
  await untilValues('a');
});

it('deletes the cursors of a removed sink, also after a restart without sinks', async () => {
  await write('retired', 'a');
  await run('retired');
  await until('retired', { written: 1, lag: 0 });
  expect(await command('sinks delete retired')).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining('is declared'),
  });
  await node.stop();
  node = await startHub(directory.path, STATE_TOML);
  const { topicId } = node.broker.hub.topics.get('retired')!;
  expect(await command(`sinks delete retired/${topicId}/0`)).toMatchObject({ exitCode: 1 });
  expect(await command('sinks delete retired')).toMatchObject({ exitCode: 0 });
  expect((await command('sinks delete retired')).err).toContain('has no cursors');
  await write('retired', 'b');
  await run('retired', 'from = "latest"');
  await write('retired', 'c');
  await untilValues('a', 'c');
});
