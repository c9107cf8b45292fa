// A queue names its failing jobs and waiting dead letters, and forgets only the records that a dismissal names.
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Acquired } from '../../protocols/port/index.ts';
import { startCluster } from '../helpers/cluster.ts';
import type { TestHub } from '../helpers/hub.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { publish } from '../src/features/sinks/sink-hub.ts';
import { jobs, start, subscribe, take, WAIT } from './queue-fixture.ts';

const DEAD_LETTERS = { 'errors.deadletterqueue.topic.name': 'dlq.jobs' };
const DLQ_CONFIG = { 'errors.deadletterqueue.group.enable': 'true' };

const command = async ({ adminUrl }: TestHub, line: string) =>
  (await captureCommand(line, '', { environment: { POLYLOG_ADMIN: adminUrl } })).out;

/** Sends jobs, which a member of the queue rejects. */
async function reject({ broker: { hub } }: TestHub, queue: string, count: number) {
  const log = hub.topics.partition('jobs', 0)!;
  const id = { topicId: log.topicId, partition: 0 };
  if ('error' in (await hub.queues.ask('exists', queue, {})))
    await hub.queues.ask('reset', queue, {
      offsets: [{ ...id, offset: log.highWatermark }],
      owner: undefined,
    });
  await publish(hub, 'jobs', jobs(count));
  const worker = await hub.queues.worker(queue, 'm');
  const { grants } = (await worker.acquire({
    partitions: [id],
    recordsMax: count,
    waitMs: 20_000,
  })) as Acquired;
  const acknowledgements = grants[0]!.runs.map((run) => ({ ...run, outcome: 'reject' as const }));
  await worker.acknowledge([{ ...id, acknowledgements }], 'atomic');
  await worker.close();
}

test('a failing job is listed, but not one in its first attempt', async () => {
  const hub = await start();
  await hub.createTopic('jobs');
  await hub.configure({ 'polylog.retry.delay.ms': '60000' });
  const worker = await hub.connect('worker');
  await subscribe(worker, '$queue/g/jobs/#');
  await hub.produce(['bad', 'slow']);
  await take(worker, 0x80);
  await take(worker);
  await hub.until({
    failedRecords: [{ topic: 'jobs', partition: 0, offset: 0, attempts: 1, state: 'waiting' }],
  });
  expect(await command(hub.current(), 'queues describe g')).toMatch(
    /Failed records:.*\njobs +0 +0 +1 +waiting/s,
  );
});

test('a dismissal forgets only the named records, and the counts say when they started', async () => {
  const hub = await start();
  await hub.createTopic('jobs');
  await reject(hub.current(), 'g', 4);
  await hub.current().broker.hub.topics.partition('jobs', 0)!.deleteRecords(1);
  await hub.until({ givenUp: 3, lost: 1, counts: { discarded: 4 } });
  const records = [
    { topic: 'jobs', partition: 0, offset: 2 },
    { topic: 'other', partition: 0, offset: 3 },
  ];
  expect(await hub.http('POST', 'queues/g/given-up:dismiss', { records })).toMatchObject({ count: 1 });
  const stoppedAtMs = hub.clock.now();
  await hub.restart();
  expect(await hub.http('GET', 'queues/g/given-up')).toMatchObject({ items: [{ offset: 1 }, { offset: 3 }] });
  expect(await hub.http('POST', 'queues/g/given-up:dismiss', { lost: 1 })).toMatchObject({ count: 1 });
  const queue = await hub.http('GET', 'queues/g');
  expect(queue).toMatchObject({ givenUp: 2, lost: 0, counts: { discarded: 0 } });
  expect(queue.countsSinceMs).toBeGreaterThanOrEqual(stoppedAtMs);
});

test("a queue's own dead letters are a problem until they are sent back or dismissed", async () => {
  const hub = await start();
  const run = (line: string) => command(hub.current(), line);
  await hub.createTopic('jobs');
  await hub.createTopic('dlq.jobs', DLQ_CONFIG);
  for (const queue of ['other', 'g'])
    await hub.http('PATCH', `queues/${queue}/settings`, { settings: DEAD_LETTERS });
  await reject(hub.current(), 'other', 2);
  await reject(hub.current(), 'g', 1);
  await hub.until({ deadLetters: 1, failedRecords: [{ offset: 2, attempts: 1, state: 'dead-lettered' }] });
  const { deadLetterRange } = await hub.http('GET', 'queues/g');
  await reject(hub.current(), 'g', 3);
  await hub.until({ deadLetters: 4 });
  expect(await hub.http('POST', 'queues/g/given-up:dismiss', { deadLetters: deadLetterRange })).toMatchObject(
    { count: 1 },
  );
  await hub.restart();
  expect(await run('status')).toContain('queue g: dead letters of failed jobs: 3.');
  expect(await (await fetch(`${hub.current().adminUrl}/metrics`)).text()).toContain(
    'queue_dead_letters{queue="g"} 3',
  );
  expect(await run('queues dismiss g')).toBe('Records dismissed: 0.\n');
  expect(await run('queues redrive g')).toBe('Records sent back: 3.\n');
  expect(await run('queues dismiss other --dead-letters')).toBe('Records dismissed: 2.\n');
  expect(await run('status')).not.toContain('dead letters');
});

test("a queue lists all its dead letters in pages, without another queue's or those sent back", async () => {
  const hub = await start();
  await hub.createTopic('jobs');
  const { topics } = hub.current().broker.hub;
  await topics.create({ name: 'dlq.jobs', partitions: 3, replicationFactor: 1, config: DLQ_CONFIG });
  for (const queue of ['other', 'g'])
    await hub.http('PATCH', `queues/${queue}/settings`, { settings: DEAD_LETTERS });
  await reject(hub.current(), 'other', 5);
  await reject(hub.current(), 'g', 45);
  await hub.until({ deadLetters: 45 });
  await hub.http('POST', 'queues/g/given-up:redrive', {
    records: [{ topic: 'jobs', partition: 0, offset: 49 }],
  });
  const pages: number[][] = [];
  for (let cursor: string | null = ''; cursor !== null;) {
    const page = await hub.http('GET', `queues/g/dead-letters?limit=20${cursor && `&cursor=${cursor}`}`);
    pages.push(page.items.map(({ offset }) => offset));
    cursor = page.next;
  }
  expect(pages.map(({ length }) => length)).toEqual([20, 20, 4]);
  expect(pages.flat().sort((a, b) => a - b)).toEqual(Array.from({ length: 44 }, (_, at) => 5 + at));
  expect(await command(hub.current(), 'queues dead-letters g')).toMatch(/^jobs +0 +48 +1$/m);
});

test('a cluster lists dead letters after a failover, and dismisses them through any node', {
  timeout: 60_000,
}, async () => {
  const cluster = await startCluster();
  onTestFinished(() => cluster.stop());
  const { topics } = cluster.node(1).broker.hub;
  await topics.create({ name: 'jobs', partitions: 1, replicationFactor: 3, config: {} });
  await topics.create({ name: 'dlq.jobs', partitions: 1, replicationFactor: 1, config: DLQ_CONFIG });
  await cluster.settled();
  const node = cluster.leaderOf('dlq.jobs');
  for (const queue of 'abcdef') {
    await command(node, `queues settings ${queue} errors.deadletterqueue.topic.name=dlq.jobs`);
    await reject(node, queue, 1);
  }
  const expectListed = (count: number) =>
    vi.waitFor(
      async () => expect((await command(node, 'status')).match(/failed jobs: 1\./g)).toHaveLength(count),
      WAIT,
    );
  await expectListed(6);
  await cluster.node((node.nodeId % 3) + 1).stop();
  await expectListed(6);
  for (const queue of 'abcdef')
    expect(await command(node, `queues dead-letters ${queue}`)).toMatch(/^jobs +0 +\d +1$/m);
  for (const queue of 'abcde')
    expect(await command(node, `queues dismiss ${queue} --dead-letters`)).toContain(': 1.');
  await expectListed(1);
});
