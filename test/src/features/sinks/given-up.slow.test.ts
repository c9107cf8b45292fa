import { expect, it, onTestFinished, vi } from 'vitest';
import { CursorTable } from '../../../../src/features/sinks/cursor-table.ts';
import { Undelivered } from '../../../../src/features/sinks/undelivered.ts';
import { startCluster } from '../../../helpers/cluster.ts';
import { startHub, type TestHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { SinkEndpoint } from '../../../helpers/sink-endpoint.ts';
import { eventually } from '../../../helpers/wait.ts';
import { captureCommand } from '../../cli/run-command.ts';
import { publish, reloadSinks, sinkToml, untilView } from './sink-hub.ts';

vi.setConfig({ testTimeout: 60_000 });

const VALUES = ['20', '21.5', '22', '22.5', '23'];
const INTEGERS = ['20', '22', '23'];

const get = async ({ adminUrl }: TestHub, path: string) => (await fetch(adminUrl + path)).text();
const problemsOf = (hub: TestHub) => get(hub, '/api/v1/problems');
const command = async ({ adminUrl }: TestHub, line: string) =>
  (await captureCommand(line, '', { environment: { POLYLOG_ADMIN: adminUrl } })).out;

async function dismiss({ adminUrl }: TestHub, body: object) {
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  };
  return (await fetch(`${adminUrl}/api/v1/sinks/out/given-up:dismiss`, request)).json();
}

async function startTarget() {
  const endpoint = await SinkEndpoint.start();
  onTestFinished(() => endpoint.close());
  endpoint.answer = ({ body }) => (/"2\d\.5"/.test(String(body)) ? 422 : 200);
  return endpoint;
}

async function withRejects(extra = '') {
  const endpoint = await startTarget();
  const { path, remove } = temporaryDirectory();
  const toml = sinkToml('out', endpoint.url, '["plant"]', extra);
  const start = () => startHub(path, `[topics]\nstate_partitions = 1\n${toml}`);
  const node = {
    endpoint,
    toml,
    hub: await start(),
    until: (view: object) => untilView(node.hub.broker, 'out', view),
    async restart() {
      await node.hub.stop();
      node.hub = await start();
    },
  };
  onTestFinished(() => node.hub.stop().finally(remove));
  await publish(node.hub.broker.hub, 'plant', VALUES);
  await node.until({ written: 3, lag: 0 });
  return node;
}

it('lists rejected records after a restart, and sends only those again', async () => {
  const node = await withRejects();
  const { endpoint } = node;
  await node.restart();
  await node.until({ givenUp: 2, skipped: 2 });
  expect(await problemsOf(node.hub)).toContain('2 rejected');
  expect(await get(node.hub, '/metrics')).toContain('sink_given_up_records{sink="out"} 2');
  expect(await command(node.hub, 'sinks given-up out')).toMatch(/plant +0 +1 +.*422.*\nplant +0 +3 /);
  const { next } = JSON.parse(await get(node.hub, '/api/v1/sinks/out/given-up?limit=1'));
  expect(JSON.parse(await get(node.hub, `/api/v1/sinks/out/given-up?cursor=${next}`))).toMatchObject({
    items: [{ offset: 3 }],
    next: null,
  });

  expect(await command(node.hub, 'sinks redrive out')).toContain(': 2.');
  await node.until({ givenUp: 2, lag: 0, state: 'running', lastRejection: { offset: 3 } });

  endpoint.answer = () => 503;
  expect(await command(node.hub, 'sinks redrive out --limit 1')).toContain(': 1.');
  await node.restart();
  await node.until({ givenUp: 1, lag: 1, state: 'retrying' });
  endpoint.accepted.length = 0;
  endpoint.answer = () => 200;
  await node.until({ givenUp: 1, lag: 0 });
  await command(node.hub, 'sinks redrive out');
  await node.until({ givenUp: 0, lag: 0 });
  await node.restart();
  expect(await problemsOf(node.hub)).not.toContain('sink-dropping');
  expect(endpoint.values).toEqual(['21.5', '22.5']);
});

it('writes the rejected records to no topic, so that subscribers get no copy', async () => {
  const { hub } = await withRejects();
  const topics = hub.broker.hub.topics.list().filter(({ internal }) => !internal);
  expect(topics.map(({ name, partitions }) => [name, partitions[0]!.highWatermark])).toEqual([['plant', 5]]);
});

it('reports dead letters instead, across a restart, until they are dismissed', async () => {
  const node = await withRejects('dead_letter_topic = "dead"');
  await node.restart();
  await node.until({ deadLettered: 2, givenUp: 0 });
  expect(await dismiss(node.hub, { deadLetters: 1 })).toEqual({ count: 1 });
  expect(await command(node.hub, 'status')).toContain('1 dead-lettered');
  await command(node.hub, 'sinks dismiss out');
  expect(await problemsOf(node.hub)).not.toContain('sink-dropping');
});

it('lists dead-lettered records, and sends each again once', async () => {
  const node = await withRejects('dead_letter_topic = "dead"');
  const letterCount = () => node.hub.broker.hub.topics.partition('dead', 0)!.highWatermark;
  expect(await command(node.hub, 'sinks redrive out')).toContain(': 2.');
  await node.until({ lag: 0, givenUp: 0, undismissed: { deadLetters: 2 } });
  expect(letterCount()).toBe(2);

  node.endpoint.answer = () => 200;
  expect(await command(node.hub, 'sinks redrive out --limit 1')).toContain(': 1.');
  await node.until({ lag: 0, deadLettered: 1 });
  await node.restart();
  expect(await command(node.hub, 'sinks given-up out')).toMatch(/REASON\nplant +0 +3 +.*422.*\n$/);
  expect(await command(node.hub, 'sinks redrive out')).toContain(': 1.');
  await node.until({ lag: 0, deadLettered: 0, undismissed: { deadLetters: 0, lost: 0 } });
  expect(await command(node.hub, 'sinks redrive out')).toContain(': 0.');
  expect(await problemsOf(node.hub)).not.toContain('sink-dropping');
  expect(node.endpoint.values).toEqual([...INTEGERS, '21.5', '22.5']);
  expect(letterCount()).toBe(2);
});

it('does not count a dead-lettered record as lost when it leaves the log', async () => {
  const node = await withRejects('dead_letter_topic = "dead"');
  await node.hub.broker.hub.topics.partition('plant', 0)!.deleteRecords(2);
  await node.restart();
  await node.until({ undismissed: { deadLetters: 2, lost: 0 } });
  expect(await command(node.hub, 'sinks given-up out')).toMatch(/REASON\nplant +0 +3 /);
});

it('lists the undelivered records of a deleted topic, until they are dismissed', async () => {
  const node = await withRejects();
  await command(node.hub, 'sinks pause out');
  await publish(node.hub.broker.hub, 'plant', Array(21).fill('20'));
  await command(node.hub, 'topics delete plant');
  await node.until({ lost: 23, givenUp: 0 });
  await node.restart();
  await publish(node.hub.broker.hub, 'plant', ['24']);
  expect(await command(node.hub, 'status')).toContain('23 in deleted topics. To clear');
  expect(await command(node.hub, 'sinks dismiss out')).toBe('Records dismissed: 23.\n');
  await node.restart();
  expect(await problemsOf(node.hub)).not.toContain('sink-dropping');
});

it('lists no loss for a deleted topic that it has copied, unless it was not running', async () => {
  const node = await withRejects();
  await command(node.hub, 'sinks dismiss out');
  await command(node.hub, 'topics delete plant');
  await node.restart();
  expect(await problemsOf(node.hub)).not.toContain('sink-dropping');

  await publish(node.hub.broker.hub, 'plant', ['24']);
  await node.until({ written: 1 });
  await reloadSinks(node.hub.broker, '');
  await command(node.hub, 'topics delete plant');
  await node.restart();
  expect(await problemsOf(node.hub)).toContain('an unknown number in a topic that was deleted');
  await command(node.hub, 'sinks dismiss out');
  expect(await problemsOf(node.hub)).not.toContain('sink-dropping');
});

it('lists the records of a deleted topic once, although its start has to be repeated', async () => {
  const node = await withRejects();
  await reloadSinks(node.hub.broker, '');
  await command(node.hub, 'topics delete plant');
  const write = vi.spyOn(CursorTable.prototype, 'write').mockRejectedValueOnce(new Error('The disk is full'));
  onTestFinished(() => write.mockRestore());
  await reloadSinks(node.hub.broker, node.toml);
  await node.until({ state: 'running' });
  expect(await problemsOf(node.hub)).toContain(' 2 in deleted topics');
});

it('lists no loss for a deleted topic that it no longer selects', async () => {
  const node = await withRejects();
  const { broker } = node.hub;
  await reloadSinks(broker, sinkToml('out', node.endpoint.url, '["yard"]'));
  await node.until({ state: 'running', partitions: 0 });
  const stateEnd = () => broker.hub.topics.partition('__sink_cursors', 0)!.highWatermark;
  const endBefore = stateEnd();
  await command(node.hub, 'topics delete plant');
  await eventually(() => expect(stateEnd()).toBeGreaterThan(endBefore));
  await node.restart();
  expect(await problemsOf(node.hub)).not.toContain('sink-dropping');
});

it('dismisses only the named records', async () => {
  const node = await withRejects();
  expect(await dismiss(node.hub, { records: [{ topic: 'plant', partition: 0, offset: 3 }] })).toEqual({
    count: 1,
  });
  await node.restart();
  await node.until({ givenUp: 1 });
  expect(await command(node.hub, 'sinks given-up out')).toMatch(/plant +0 +1 /);
});

it('counts a given-up record that is deleted as lost, until it is dismissed', async () => {
  const node = await withRejects();
  await node.hub.broker.hub.topics.partition('plant', 0)!.deleteRecords(2);
  await node.restart();
  await node.until({ givenUp: 1, lost: 1 });
  expect(await problemsOf(node.hub)).toContain('1 lost');
  expect(await command(node.hub, 'sinks dismiss out')).toBe('Records dismissed: 2.\n');
  await node.restart();
  await node.until({ givenUp: 0, lost: 0 });
  expect(await problemsOf(node.hub)).not.toContain('sink-dropping');
});

it('forgets the records that a reset has delivered', async () => {
  const node = await withRejects();
  node.endpoint.answer = () => 200;
  await command(node.hub, 'sinks reset out --to offset:2');
  await node.until({ givenUp: 1, lag: 0 });
});

it('deletes the given-up records with the cursors', async () => {
  const node = await withRejects('from = "earliest"');
  await reloadSinks(node.hub.broker, '');
  await eventually(async () => expect(await node.hub.broker.sinks!.delete('out')).toBe('deleted'));
  await reloadSinks(node.hub.broker, sinkToml('out', node.endpoint.url, '["plant"]', 'from = "latest"'));
  await node.until({ state: 'running', givenUp: 0 });
});

it('counts the oldest record as lost at the limit', () => {
  const undelivered = new Undelivered([[0, 49_998, 1, 'bad']], 0);
  undelivered.redrive(1);
  undelivered.add(49_999, 'bad');
  expect(undelivered).toMatchObject({ size: 50_000, lostCount: 0 });
  expect(undelivered.firstDue(2)).toEqual([0]);
  undelivered.add(50_000, 'bad');
  expect(undelivered).toMatchObject({ size: 50_000, lostCount: 1, dueCount: 0 });
});

it.each([
  ['rejected', ''],
  ['dead-lettered', 'dead_letter_topic = "dead"'],
])(
  'sends %s records again through any node after a failover, and lists a deleted topic',
  async (kind, extra) => {
    const endpoint = await startTarget();
    const cluster = await startCluster({ toml: sinkToml('out', endpoint.url, '["plant"]', extra) });
    onTestFinished(() => cluster.stop());
    const owner = cluster.node(cluster.node(1).broker.sinks!.ownerOf('out'));
    await publish(owner.broker.hub, 'plant', VALUES);
    await untilView(owner.broker, 'out', { written: 3, lag: 0 });
    await owner.stop();
    await cluster.settled();
    const other = cluster.nodes.find(({ nodeId, broker }) => broker.sinks!.ownerOf('out') !== nodeId)!;
    await eventually(async () => expect(await problemsOf(other)).toContain(`2 ${kind}`));
    expect(new Set(endpoint.values)).toEqual(new Set(INTEGERS));
    endpoint.answer = () => 200;
    expect(await command(other, 'sinks redrive out')).toContain(': 2.');
    await eventually(() => expect(endpoint.values.slice(-2)).toEqual(['21.5', '22.5']));
    await command(other, 'sinks pause out');
    await publish(other.broker.hub, 'plant', Array(21).fill('20'));
    await command(other, 'topics delete plant');
    await eventually(async () =>
      expect(await problemsOf(other)).toContain('records: up to 21 in deleted topics.'),
    );
  },
);
