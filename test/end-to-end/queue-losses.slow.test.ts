// Retention deletes the jobs of a queue without workers. The loss is listed until it is dismissed.
import { expect, onTestFinished, test, vi } from 'vitest';
import { startCluster } from '../helpers/cluster.ts';
import { publish } from '../src/features/sinks/sink-hub.ts';
import { jobs, start, subscribe, take, WAIT } from './queue-fixture.ts';

const DAY_MS = 86_400_000;

async function withoutWorker(filter: string) {
  const hub = await start();
  await hub.createTopic('jobs');
  const worker = await hub.connect('worker');
  await subscribe(worker, `$queue/g/${filter}`);
  const leave = async () => {
    worker.send({ cmd: 'disconnect' });
    await hub.until({ mqttMembers: 0 });
  };
  const expire = async () => {
    const log = hub.current().broker.hub.topics.partition('jobs', 0)!;
    hub.clock.skip(8 * DAY_MS);
    await vi.waitFor(() => expect(log.logStartOffset).toBe(log.highWatermark), WAIT);
  };
  const problems = async () => JSON.stringify(await hub.http('GET', 'problems'));
  return { hub, worker, leave, expire, problems };
}

test('jobs that expire are counted, and listed across a restart until they are dismissed', async () => {
  const { hub, worker, leave, expire, problems } = await withoutWorker('jobs/#');
  await hub.produce(['taken']);
  await take(worker);
  await leave();
  await hub.produce(jobs(99));
  await expire();
  expect(await problems()).toContain('lost to retention or a limit: up to 100.');
  await hub.restart();
  await hub.until({ lost: 100, backlog: 0 });
  expect(await problems()).toContain('queue-records-lost');
  expect(await hub.http('DELETE', 'queues/g/given-up')).toMatchObject({ count: 100 });
  await hub.restart();
  await hub.until({ lost: 0 });
  expect(await problems()).not.toContain('queue-records-lost');
});

test('finished jobs and records outside the filter are no loss', async () => {
  const { hub, worker, leave, expire } = await withoutWorker('jobs/mine');
  await hub.publish('jobs/mine', 'finished');
  await take(worker, 0);
  await hub.until({ backlog: 0 });
  await leave();
  await hub.publish('jobs/other', 'a');
  await hub.publish('jobs/mine', 'lost');
  await hub.publish('jobs/other', 'b', 'c');
  await hub.until({ backlog: 1 });
  await expire();
  await hub.until({ lost: 1, backlog: 0 });
});

test('a reset to an offset before the log is no loss', async () => {
  const hub = await start();
  await hub.createTopic('jobs');
  await hub.produce(jobs(10));
  const { queues, topics } = hub.current().broker.hub;
  const log = topics.partition('jobs', 0)!;
  await log.deleteRecords(4);
  const offsets = [{ topicId: log.topicId, partition: 0, offset: 0 }];
  await queues.ask('reset', 'g', { offsets, owner: undefined });
  await hub.until({ lost: 0, backlog: 6 });
});

test('a cluster lists the loss on a coordinator without a replica, and after a failover', {
  timeout: 60_000,
}, async () => {
  const cluster = await startCluster();
  onTestFinished(() => cluster.stop());
  await cluster
    .node(1)
    .broker.hub.topics.create({ name: 'jobs', partitions: 1, replicationFactor: 1, config: {} });
  await cluster.settled();
  const leader = cluster.leaderOf('jobs');
  const { hub } = leader.broker;
  const log = hub.topics.partition('jobs', 0)!;
  const offsets = [{ topicId: log.topicId, partition: 0, offset: 0 }];
  for (const name of 'abcdef') await hub.queues.ask('reset', name, { offsets, owner: undefined });
  await publish(hub, 'jobs', jobs(100));
  await log.deleteRecords(100);
  const expectListed = () =>
    vi.waitFor(
      async () => {
        const problems = await (await fetch(`${leader.adminUrl}/api/v1/problems`)).text();
        expect(problems.match(/or a limit: up to 100\./g)).toHaveLength(6);
      },
      { timeout: 25_000, interval: 200 },
    );
  await expectListed();
  await cluster.node((leader.nodeId % 3) + 1).stop();
  await expectListed();
});
