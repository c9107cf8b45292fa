// The API and the CLI say when a count is only a bound, and when a result leaves records out.
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { startCluster } from '../../helpers/cluster.ts';
import { startHub, type TestHub } from '../../helpers/hub.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { captureCommand } from '../cli/run-command.ts';

vi.setConfig({ testTimeout: 60_000, expect: { poll: { timeout: 20_000 } } });

const VALIDATION = 'polylog.schema.validation';
const REJECTS = 'polylog.schema.rejects.topic';
/** Each of these records fills a segment. */
const SEGMENTED = { 'segment.bytes': 1024, 'compression.type': 'uncompressed' };
const LARGE = 'x'.repeat(700);

function clientOf(current: () => TestHub) {
  const call = (path: string, body?: object, method = body ? 'POST' : 'GET') =>
    fetch(`${current().adminUrl}/api/v1/${path}`, {
      method,
      ...(body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }),
    });
  const api = async (...request: Parameters<typeof call>) => (await call(...request)).json();
  return {
    call,
    api,
    command: (line: string) =>
      captureCommand(line, '', { environment: { POLYLOG_ADMIN: current().adminUrl } }),
    async append(topic: string, count: number, fields = {}) {
      for (let index = 0; index < count; index++)
        await api(`topics/${topic}/records`, { value: LARGE, ...fields });
    },
    async read(path: string) {
      const lines = (await (await call(path)).text())
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line));
      return { end: lines.pop().end, records: lines };
    },
    async begin(topic: string) {
      const kafka = new Kafka({ brokers: [`127.0.0.1:${current().kafkaPort}`], logLevel: logLevel.NOTHING });
      const producer = kafka.producer({
        transactionalId: topic,
        createPartitioner: Partitioners.DefaultPartitioner,
      });
      await producer.connect();
      onTestFinished(() => producer.disconnect());
      const transaction = await producer.transaction();
      await transaction.send({ topic, messages: [{ partition: 0, value: LARGE }] });
      return transaction;
    },
  };
}

async function start(toml = '') {
  const directory = temporaryDirectory();
  const config = `${toml}[topics]\nstate_partitions = 1\n[storage]\ncheck_interval = "100ms"\n`;
  let hub = await startHub(directory.path, config);
  onTestFinished(() => hub.stop().then(directory.remove));
  async function restart() {
    await hub.stop();
    hub = await startHub(directory.path, config);
  }
  return { ...clientOf(() => hub), restart, current: () => hub };
}

it('marks counts as upper bounds only where offsets can lack records, also after a restart', async () => {
  const { api, append, begin, command, restart, current } = await start();
  const compaction = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': 0 };
  for (const [topic, config] of Object.entries({ plain: {}, sales: {}, states: compaction }))
    await api('topics', { topic, config: { ...SEGMENTED, ...config } });
  expect(await api('overview')).toMatchObject({ records: 0, recordsBound: 'exact' });
  await (await begin('sales')).commit();
  for (const topic of ['plain', 'sales', 'states']) await append(topic, 4, { key: 'k' });
  await expect
    .poll(() => current().broker.hub.topics.partition('states', 0)!.compactionCount)
    .toBeGreaterThan(0);
  await api('topics/states', { config: { 'cleanup.policy': 'delete' } }, 'PATCH');
  await api('groups/g/offsets:reset', { to: 'latest', topics: ['plain', 'sales', 'states'] });
  async function check() {
    const bounds = ['exact', 'at-most', 'at-most'];
    const { items } = await api('topics?internal=false');
    expect(items.map(({ recordsBound }) => recordsBound)).toEqual(bounds);
    for (const { topic, recordsBound } of items)
      expect(await api(`topics/${topic}/retention-preview?bytes=1`)).toMatchObject({ recordsBound });
    const { partitions } = await api('groups/g/offsets:reset', { to: 'earliest', dryRun: true, count: true });
    expect(partitions.map(({ isEstimate }) => isEstimate)).toEqual([false, true, true]);
    expect((await command('topics list')).out).toMatch(/^plain +1 +4 .*\nsales +1 +<=6 /m);
    expect((await command('status')).out).toContain('Records: up to 14');
  }
  await check();
  await restart();
  await check();
});

it('gives the same bounds on every node of a cluster', async () => {
  const cluster = await startCluster();
  onTestFinished(() => cluster.stop());
  const [first, ...others] = [1, 2, 3].map((id) => clientOf(() => cluster.node(id)));
  for (const topic of ['plain', 'sales'])
    await first!.api('topics', { topic, partitions: 1, replicationFactor: 1 });
  await cluster.settled();
  await first!.append('plain', 2);
  await (await first!.begin('sales')).abort();
  for (const { api } of [first!, ...others])
    await expect
      .poll(async () => (await api('topics?internal=false')).items)
      .toMatchObject([
        { records: 2, recordsBound: 'exact' },
        { records: 2, recordsBound: 'at-most' },
      ]);
});

it('says that an open transaction holds records back, until it ends', async () => {
  const { api, append, begin, call, command, read } = await start();
  await api('topics', { topic: 'plant', partitions: 2 });
  await append('plant', 1, { partition: 0 });
  const transaction = await begin('plant');
  await append('plant', 5, { partition: 0, key: 'plant/a', value: '1' });
  const heldOf = async (query: string) => (await read(`topics/plant/records?${query}`)).end.heldPartitions;
  const tail = async () => (await call('topics/plant/tail?to=end')).text();
  for (const query of ['', 'from=-10', 'to=2', 'to=@-0s']) expect(await heldOf(query), query).toEqual([0]);
  for (const query of ['partition=1', 'to=1', 'isolation=read_uncommitted'])
    expect(await heldOf(query), query).toBeUndefined();
  expect(await tail()).toContain('event: held\ndata: {"partitions":[0]}');
  const warning = 'an open transaction holds later records back in partition plant-0.';
  expect(await command('consume plant')).toMatchObject({
    exitCode: 0,
    err: expect.stringContaining(warning),
  });
  expect((await command('tail plant --limit 1')).err).toContain(warning);
  expect(await api('series?filter=plant/a')).toMatchObject({ isHeldBack: true, isPartial: false });
  const views = ['mqtt/last-values?filter=plant/a', 'mqtt/topics', 'mqtt/topics?parent=plant'];
  for (const view of views) expect(await api(view), view).toMatchObject({ isHeldBack: true });
  for (const view of ['mqtt/last-values?filter=other/a', 'mqtt/topics?parent=other'])
    expect(Object.keys(await api(view)), view).toEqual(expect.not.arrayContaining(['error', 'isHeldBack']));
  expect((await command('last plant/a')).err).toContain('an open transaction holds later messages back');
  await transaction.commit();
  await expect.poll(() => heldOf('')).toBeUndefined();
  expect(await tail()).not.toContain('held');
  expect(await api('series?filter=plant/a')).not.toHaveProperty('isHeldBack');
  for (const view of views) expect(await api(view), view).not.toHaveProperty('isHeldBack');
});

it('reports a transaction that opens during a tail, and lasts', async () => {
  const { api, begin, call } = await start();
  await api('topics', { topic: 'plant' });
  const { body } = await call('topics/plant/tail');
  await begin('plant');
  let text = '';
  for await (const chunk of body!.pipeThrough(new TextDecoderStream())) {
    text += chunk;
    if (text.includes('event: held')) break;
  }
  expect(text).toContain('event: held');
});

it('merges partitions by arrival on request, and otherwise by timestamp', async () => {
  const { api, append, read } = await start();
  await api('topics', { topic: 'plant', partitions: 2 });
  await append('plant', 2, { partition: 0 });
  const arrivedAtMs = Date.now();
  await append('plant', 2, { partition: 1, timestampMs: arrivedAtMs - 3_600_000 });
  expect((await read('topics/plant/records')).records.map(({ partition }) => partition)).toEqual([
    1, 1, 0, 0,
  ]);
  const { records } = await read('topics/plant/records?order=arrival');
  expect(records.map(({ partition }) => partition)).toEqual([0, 0, 1, 1]);
  expect(records[2].arrivedAtMs).toBeGreaterThan(arrivedAtMs - 60_000);
});

it('warns a read that continues behind the log, and refuses one of a replaced topic', async () => {
  const { api, append, call, read } = await start();
  await append('plant', 4);
  const { next, topicId } = (await read('topics/plant/records?limit=1&scanBytes=1')).end;
  expect((await read(`topics/plant/records?cursor=${next}`)).end.warning).toBeUndefined();
  await api('topics/plant/records:delete-before', { partitions: [{ partition: 0, offset: 2 }] });
  expect((await read(`topics/plant/records?cursor=${next}`)).end.warning).toContain(
    'deleted records may be missing',
  );
  await call('topics/plant', undefined, 'DELETE');
  await append('plant', 1);
  for (const path of ['records', 'records/0/0'])
    expect((await api(`topics/plant/${path}?topicId=${topicId}`)).error.code).toBe('precondition_failed');
});

it('refuses each change that would make a rejects topic a validated one', async () => {
  const { api } = await start();
  const create = async (topic: string, config = {}) =>
    (await api('topics', { topic, config })).error?.message;
  const alter = async (topic: string, config: object) =>
    (await api(`topics/${topic}`, { config }, 'PATCH')).error?.message;
  await create('checked', { [VALIDATION]: true });
  await create('plant');
  expect(await create('new', { [REJECTS]: 'checked' })).toContain('"checked" is validated');
  expect(await alter('plant', { [VALIDATION]: true, [REJECTS]: 'checked' })).toContain(
    '"checked" is validated',
  );
  expect(await alter('plant', { [VALIDATION]: true, [REJECTS]: 'rejects' })).toBeUndefined();
  expect(await create('rejects', { [VALIDATION]: true })).toContain('cannot be validated');
  expect(await create('rejects')).toBeUndefined();
  expect(await alter('rejects', { [VALIDATION]: true })).toContain('cannot be validated');
});

it('starts with a validated rejects topic in its file, warns, and still allows other changes', async () => {
  const topic = (name: string, more = '') =>
    `[[topic]]\nname = "${name}"\nconfig = { "${VALIDATION}" = true${more} }\n`;
  const { api, command, current, restart } = await start(
    topic('plant', `, "${REJECTS}" = "checked"`) + topic('checked'),
  );
  for (const isStored of [false, true]) {
    if (isStored) await restart();
    expect(current().logged.filter((line) => line.startsWith('warn rejects-topic-validated'))).toHaveLength(
      1,
    );
    expect((await command('status')).out).toContain('its rejects topic "checked" is validated too');
  }
  for (const name of ['plant', 'checked'])
    expect((await api(`topics/${name}`, { config: { 'retention.ms': 1e9 } }, 'PATCH')).error).toBeUndefined();
});
