// Back-off, given-up jobs and redrive, and the filters and idle queues that cost or mislead.
import { expect, onTestFinished, test, vi } from 'vitest';
import { writePlainRecord } from '../../protocols/writes/plain-record.ts';
import { Deliveries } from '../../src/features/queues/deliveries.ts';
import { LogStore } from '../../storage/log-store.ts';
import { CONFIG, jobs, start, subscribe, take, WAIT } from './queue-fixture.ts';

const [RELEASE, REJECT] = [2, 3];
const DELAY = 'polylog.retry.delay.ms';
const DEAD_LETTERS = 'errors.deadletterqueue.topic.name';
const REDRIVE = 'queues/g/dead-letters:redrive';

async function withQueue(settings: Record<string, string> = {}) {
  const hub = await start();
  await hub.createTopic('jobs');
  for (const name of ['dlq.a', 'dlq.b'])
    await hub.createTopic(name, { 'errors.deadletterqueue.group.enable': 'true' });
  await hub.configure({ 'share.auto.offset.reset': 'earliest', ...settings });
  return hub;
}

/** Produces the jobs, and has a Kafka member reject them. */
async function reject(hub: Awaited<ReturnType<typeof start>>, values: string[]) {
  const poll = await hub.shareConsumer({ outcome: REJECT });
  await hub.produce(values);
  expect(await poll()).toEqual(values);
  await poll(0);
  await hub.until({ backlog: 0 });
}

test('a RELEASE is immediate until a delay is set, and a due time survives a restart', async () => {
  const hub = await withQueue();
  await hub.produce(['job']);
  const poll = await hub.shareConsumer({ outcome: RELEASE });
  expect([await poll(), await poll(0)]).toEqual([['job'], ['job']]);
  await hub.configure({ [DELAY]: '100000' });
  expect(await poll(0)).toEqual([]);
  hub.clock.skip(100_000);
  await hub.restart();
  hub.clock.skip(50_000);
  const next = await hub.shareConsumer();
  expect(await next(0)).toEqual([]);
  await hub.until({ waiting: 1, backlog: 1 });
  hub.clock.skip(100_000);
  expect(await next(0)).toEqual(['job']);
});

test('waiting jobs do not use up the window of the others', async () => {
  const hub = await withQueue({ [DELAY]: '600000', 'share.partition.max.record.locks': '100' });
  await hub.produce([...jobs(300), 'good']);
  await hub.worker(5, (job) => (job === 'good' ? 0 : 0x80));
  await hub.until({ waiting: 300, counts: { accepted: 1 } });
  const metrics = await (await fetch(`${hub.current().adminUrl}/metrics`)).text();
  expect(metrics).toContain('polylog_queue_waiting_records{queue="g"} 300');
  expect(metrics).toContain('polylog_dropped_total{reason="refused"} 0');
});

test('a refused message counts as dropped, but a refused job does not, even after UNSUBSCRIBE', async () => {
  const hub = await withQueue({ [DELAY]: '0' });
  await hub.produce(['job']);
  const worker = await hub.connect('worker');
  await subscribe(worker, '$queue/g/#');
  const { messageId } = await worker.expect('publish');
  worker.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['$queue/g/#'] });
  await worker.expect('unsuback');
  worker.send({ cmd: 'puback', messageId, reasonCode: 0x80 }, { cmd: 'pingreq' });
  await worker.expect('pingresp');
  expect(await hub.http('GET', 'mqtt/clients/worker')).toMatchObject({ dropped: 0 });
  await subscribe(worker, '#');
  await hub.produce(['ordinary']);
  const ordinary = await worker.expect('publish');
  worker.send({ cmd: 'puback', messageId: ordinary.messageId, reasonCode: 0x80 }, { cmd: 'pingreq' });
  await worker.expect('pingresp');
  expect(await hub.http('GET', 'mqtt/clients/worker')).toMatchObject({ dropped: 1 });
  const metrics = await (await fetch(`${hub.current().adminUrl}/metrics`)).text();
  expect(metrics).toContain('polylog_dropped_total{reason="refused"} 1');
});

test('settings allow long jobs and many attempts, and refuse a delay above its maximum', async () => {
  const hub = await withQueue({
    'share.record.lock.duration.ms': '1000',
    'share.delivery.count.limit': '100',
  });
  for (const settings of [
    { 'share.record.lock.duration.ms': '999' },
    { 'share.record.lock.duration.ms': '43200001' },
    { 'share.delivery.count.limit': '101' },
    { 'polylog.mqtt.window': '0' },
    { [DELAY]: '2000', 'polylog.retry.delay.max.ms': '1000' },
  ])
    expect(await hub.http('PATCH', 'queues/g/settings', { settings })).toMatchObject({ status: 400 });
});

test('exhausted jobs are remembered through a restart, listed, reported and sent back once', async () => {
  const hub = await withQueue({ [DELAY]: '0' });
  await hub.produce(jobs(3));
  await hub.worker(5, () => 0x80);
  await hub.until({ backlog: 0, givenUp: 3 });
  await hub.restart();
  const page = await hub.http('GET', 'queues/g/given-up?limit=2');
  expect(page.items).toEqual(
    [0, 1].map((offset) => ({ topic: 'jobs', partition: 0, offset, deliveryCount: 5, cause: 'exhausted' })),
  );
  expect(await hub.http('GET', `queues/g/given-up?cursor=${page.next}`)).toMatchObject({
    items: [{ offset: 2 }],
    next: null,
  });
  expect(JSON.stringify(await hub.http('GET', 'problems'))).toContain('queue-records-given-up');
  expect(await (await fetch(`${hub.current().adminUrl}/metrics`)).text()).toContain(
    'polylog_queue_given_up_records{queue="g"} 3',
  );
  expect(await hub.http('POST', `${REDRIVE}?limit=1`)).toMatchObject({ count: 1, isComplete: false });
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 2, missing: 0, isComplete: true });
  await hub.restart();
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 0 });
  expect(await (await hub.shareConsumer())()).toEqual(jobs(3));
  expect(JSON.stringify(await hub.http('GET', 'problems'))).not.toContain('queue-records-given-up');
});

test('given-up jobs end with their records, their topic and their queue', async () => {
  const hub = await withQueue();
  const topics = () => hub.current().broker.hub.topics;
  await reject(hub, jobs(3));
  await topics().partition('jobs', 0)!.deleteRecords(1);
  await hub.until({ givenUp: 2, counts: { forgotten: 1 } });
  await topics().delete('jobs');
  await hub.createTopic('jobs');
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 0 });
  await hub.restart();
  await reject(hub, ['new']);
  await hub.restart();
  await hub.until({ givenUp: 1 });
  expect(await hub.http('DELETE', 'queues/g')).toEqual({ status: 204 });
  await hub.restart();
  await (await hub.shareConsumer())(0);
  await hub.until({ givenUp: 0 });
});

test('redrive does not mistake the jobs of a re-created topic for its dead letters', async () => {
  const hub = await withQueue({ [DEAD_LETTERS]: 'dlq.a' });
  await reject(hub, jobs(3));
  await hub.current().broker.hub.topics.delete('jobs');
  await hub.createTopic('jobs');
  const done: string[] = [];
  await hub.worker(5, (job) => done.push(job) && 0);
  await hub.produce(['a', 'b', 'c']);
  await hub.until({ counts: { accepted: 3 } });
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 0, missing: 3, isComplete: true });
  await hub.until({ backlog: 0 });
  expect(done).toEqual(['a', 'b', 'c']);
});

test('a dead letter without a topic ID is sent back only to the topic that the queue read then', async () => {
  const hub = await withQueue({ [DEAD_LETTERS]: 'dlq.a' });
  const writeLetter = async (offset: number) => {
    const fields = { topic: 'jobs', partition: '0', offset: `${offset}`, group: 'g' };
    const headers = Object.entries(fields).map(([name, value]) => ({
      name: Buffer.from(`__dlq.errors.${name}`),
      value: Buffer.from(value),
    }));
    const { hub: port } = hub.current().broker;
    const record = { key: null, value: null, headers };
    await port.publish(port.topics.partition('dlq.a', 0)!, (writer) =>
      writePlainRecord(writer, port.clock.now(), record, null),
    );
  };
  await writeLetter(0);
  hub.clock.skip(1000);
  await hub.produce(jobs(2));
  const poll = await hub.shareConsumer();
  await poll();
  await poll(0);
  await writeLetter(1);
  await writeLetter(1);
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 1, missing: 1 });
  expect(await poll()).toEqual(['job 1']);
});

test('a dead letter is sent back once, also after a change of topic or a new queue of that name', async () => {
  const hub = await withQueue({ [DEAD_LETTERS]: 'dlq.a' });
  await reject(hub, ['job']);
  await hub.restart();
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 1 });
  await hub.configure({ [DEAD_LETTERS]: 'dlq.b' });
  const poll = await hub.shareConsumer({ outcome: REJECT });
  await poll();
  await poll(0);
  await hub.until({ backlog: 0 });
  await hub.restart();
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 1 });
  expect(await hub.http('DELETE', 'queues/g')).toEqual({ status: 204 });
  await hub.restart();
  await hub.configure({ [DEAD_LETTERS]: 'dlq.a' });
  await (await hub.shareConsumer())(0);
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 0, missing: 0 });
});

test('a republished job carries one delivery count', async () => {
  const hub = await withQueue();
  const client = await hub.connect('worker');
  await subscribe(client, '$queue/g/jobs/#');
  const properties = { userProperties: { 'polylog.delivery-count': '4', kept: 'yes' } };
  client.send({
    cmd: 'publish',
    topic: 'jobs/a',
    payload: 'again',
    qos: 0,
    dup: false,
    retain: false,
    properties,
  });
  expect({ ...(await client.expect('publish')).properties?.userProperties }).toEqual({
    'polylog.delivery-count': '1',
    kept: 'yes',
  });
});

test('refuses a filter that can never match, and warns of one that matches everything', async () => {
  const hub = await start(`${CONFIG}delayed_publish = true\n`);
  const client = await hub.connect('worker');
  for (const filter of ['$queue/g/jobs/#', '$delayed/5/jobs', '$share/a/b', '__state/#'])
    expect(await subscribe(client, `$queue/g/${filter}`)).toBe(0x8f);
  const warn = vi.spyOn(hub.current().broker.hub.log, 'warn');
  expect(await subscribe(client, '$queue/g/#')).toBe(1);
  await hub.until({ warning: expect.stringContaining('$queue/g/g/#') });
  expect(warn).toHaveBeenCalledWith('queue-matches-all-topics', { queue: 'g' });
});

test('writes and the passing of time do no work for idle queues, which still resume', async () => {
  const hub = await withQueue();
  const client = await hub.connect('device');
  const filters = Array.from({ length: 60 }, (_, at) => `$queue/${at === 0 ? 'g' : at}/#`);
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: filters.map((topic) => ({ topic, qos: 1 })) });
  await client.expect('suback');
  client.socket.destroy();
  await vi.waitFor(async () => {
    const { items } = await hub.http('GET', 'queues?limit=100');
    expect(items.filter(({ mqttMembers }) => mqttMembers > 0)).toEqual([]);
  }, WAIT);
  // The first write after the last member has left ends the listening.
  await hub.produce(['first']);
  hub.clock.skip(1000);
  const offers = vi.spyOn(Deliveries.prototype, 'wake');
  onTestFinished(() => offers.mockRestore());
  await hub.produce(['job']);
  hub.clock.skip(1000);
  expect(offers).not.toHaveBeenCalled();
  const resumed = await hub.connect('worker');
  await subscribe(resumed, '$queue/g/#');
  expect(await take(resumed, 0)).toBe('first 1');
});

test('redrive reports a job that compaction has removed as missing', async () => {
  const hub = await start();
  const compacted = { 'cleanup.policy': 'compact', 'segment.ms': '1', 'min.cleanable.dirty.ratio': '0' };
  await hub.createTopic('jobs', compacted);
  await hub.configure({ [DELAY]: '0' });
  const done: string[] = [];
  await hub.worker(5, (job) => (job === 'replaced' ? 0x80 : done.push(job) && 0));
  await hub.publish('jobs/kept', 'first');
  await hub.publish('jobs/a', 'replaced', 'latest');
  await hub.until({ backlog: 0, givenUp: 1 });
  const log = hub.current().broker.hub.topics.partition('jobs', 0)!;
  await vi.waitFor(async () => {
    hub.clock.skip(60_000);
    expect(log.compactionCount).toBeGreaterThan(0);
  }, WAIT);
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 0, missing: 1, isComplete: true });
  await hub.until({ backlog: 0, givenUp: 0 });
  expect(done).toEqual(['first', 'latest']);
});

const HOUR = 3_600_000;
const WRONG_YEARS = [1970, 2099];

function setYear({ clock }: Awaited<ReturnType<typeof start>>, year: number): void {
  clock.skewMs += Date.UTC(year, 0, 2) - clock.now();
}

test.each(WRONG_YEARS)('a retry scheduled in %i keeps its wait through the correction', async (year) => {
  const hub = await withQueue({ [DELAY]: `${HOUR}`, 'polylog.retry.delay.max.ms': `${HOUR}` });
  const fail = async (job: string) => {
    const poll = await hub.shareConsumer({ outcome: RELEASE });
    expect([await poll(), await poll(0)]).toEqual([[job], []]);
  };
  await hub.produce(['before']);
  await fail('before');
  setYear(hub, year);
  await hub.restart();
  // Delays follow a clock that has moved forward, because the hub may have been switched off for that long.
  if (year === 2099) {
    await fail('before');
    await hub.restart();
  }
  await hub.produce(['meanwhile']);
  await fail('meanwhile');
  await hub.restart();
  hub.clock.skewMs = 0;
  hub.clock.skip(HOUR / 4);
  await hub.restart();
  expect(await (await hub.shareConsumer())(0)).toEqual([]);
  await hub.retry(2, HOUR);
  expect(await (await hub.shareConsumer())()).toEqual(['before', 'meanwhile']);
});

test.each(WRONG_YEARS)('dead letters keep their retention through a restart in %i', async (year) => {
  const opens = vi.spyOn(LogStore.prototype, 'openPartition');
  onTestFinished(() => opens.mockRestore());
  const hub = await withQueue({ [DEAD_LETTERS]: 'dlq.c' });
  const config = { 'errors.deadletterqueue.group.enable': 'true', 'retention.ms': `${4 * HOUR}` };
  await hub.createTopic('dlq.c', config);
  const logStartAfter = async (durationMs: number) => {
    hub.clock.skip(durationMs);
    // The first call may join a cycle that began before the skip.
    for (let cycle = 0; cycle < 2; cycle++) await opens.mock.contexts.at(-1).maintain();
    return hub.current().broker.hub.topics.partition('dlq.c', 0)!.logStartOffset;
  };
  await reject(hub, ['before']);
  setYear(hub, year);
  await reject(hub, ['meanwhile']);
  await hub.restart();
  expect(await logStartAfter(HOUR)).toBe(0);
  hub.clock.skewMs = 0;
  expect(await logStartAfter(2 * HOUR)).toBe(0);
  expect(await hub.http('POST', REDRIVE)).toMatchObject({ count: 2, missing: 0 });
  expect(await (await hub.shareConsumer())()).toEqual(['before', 'meanwhile']);
  expect(await logStartAfter(2 * HOUR)).toBe(2);
});
