// Offsets outlast seven days while they are in the log, without taking the room of other groups.
import { expect, onTestFinished, test } from 'vitest';
import { ERROR_CODES } from '../../../../protocols/kafka/error-codes.ts';
import { kafkaSettings } from '../../../../protocols/kafka/settings.ts';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { startCluster } from '../../../helpers/cluster.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { KafkaSocket } from '../../../helpers/kafka-socket.ts';
import { eventually } from '../../../helpers/wait.ts';
import { publish } from '../../../src/features/sinks/sink-hub.ts';
import { type KafkaFixtureOptions, openTestKafka, type TestKafka } from '../kafka-fixture.ts';
import { commit, committed } from './group-client.ts';

const DAY_MS = 86_400_000;
const MONTH = { 'retention.ms': String(30 * DAY_MS) };
const VALUES = Array.from({ length: 100 }, (_, at) => String(at));

const groupsOf = ({ frontEnd }: TestKafka) =>
  frontEnd
    .groups!.list()
    .map(({ groupId }) => groupId)
    .sort();

async function open(options: KafkaFixtureOptions = {}) {
  const clock = new SkippingClock();
  const kafka = await openTestKafka({ clock, idleTimeoutMs: 0, ...options });
  const log = await kafka.createTopic('t', MONTH);
  await publish(kafka.hub, 't', VALUES);
  return { clock, kafka, log, client: await kafka.connect() };
}

test('an offset outlasts ten days while it is at or after the start of the log', async () => {
  const { clock, kafka, log, client } = await open();
  await commit(client, 'at-start', 5);
  await commit(client, 'at-end', 100);
  await commit(client, 'overtaken', 4);
  await log.deleteRecords(5);
  clock.skip(10 * DAY_MS);
  await expect.poll(() => groupsOf(kafka)).toEqual(['at-end', 'at-start']);
  expect(await committed(client, 'at-start')).toMatchObject({ committedOffset: 5 });
});

test('an explicit retention of seven days expires an offset that is in the log', async () => {
  const { clock, kafka, client } = await open({ offsetsRetentionMs: 7 * DAY_MS });
  await commit(client, 'away', 5);
  clock.skip(10 * DAY_MS);
  await expect.poll(() => groupsOf(kafka)).toEqual([]);
});

test.each([
  { groupsMax: 3, groupsPerClientMax: 100 },
  { groupsMax: 100, groupsPerClientMax: 3 },
])('only groups past seven days make room, the oldest first: %o', async (limits) => {
  const { clock, kafka, client } = await open(limits);
  for (const [group, days] of [
    ['oldest', 1],
    ['old', 2],
    ['recent', 6],
  ] as const) {
    expect(await commit(client, group, 5)).toBe(0);
    clock.skip(days * DAY_MS);
  }
  expect(await commit(client, 'new-1', 5)).toBe(0);
  await expect.poll(() => groupsOf(kafka)).toEqual(['new-1', 'old', 'recent']);
  expect(await commit(client, 'new-2', 5)).toBe(0);
  expect(await commit(client, 'new-3', 5)).toBe(ERROR_CODES.POLICY_VIOLATION);
  await expect.poll(() => groupsOf(kafka)).toEqual(['new-1', 'new-2', 'recent']);
});

test('an old group makes room right after a restart', async () => {
  const { path: directory, remove } = temporaryDirectory();
  onTestFinished(remove);
  const { clock, kafka, client } = await open({ directory });
  await commit(client, 'old', 5);
  await kafka.close();
  clock.skip(10 * DAY_MS);
  const restarted = await openTestKafka({ directory, clock, groupsMax: 1 });
  expect(await commit(await restarted.connect(), 'new', 5)).toBe(0);
  await expect.poll(() => groupsOf(restarted)).toEqual(['new']);
});

/** A skip to the next expiry check would end all leases, and so unload the groups. */
class FrequentChecks extends SkippingClock {
  override setTimer(delayMs: number, callback: () => void) {
    return super.setTimer(delayMs === kafkaSettings({}).offsets.retentionCheckMs ? 200 : delayMs, callback);
  }
}

test('a coordinator without a replica follows the start of the log', { timeout: 60_000 }, async () => {
  const clock = new FrequentChecks();
  const cluster = await startCluster({ clock });
  onTestFinished(() => cluster.stop());
  await cluster
    .node(1)
    .broker.hub.topics.create({ name: 't', partitions: 1, replicationFactor: 1, config: MONTH });
  await cluster.settled();
  const leader = cluster.leaderOf('t');
  await publish(leader.broker.hub, 't', VALUES);
  const coordinatorOf = (group: string) => leader.broker.hub.cluster.coordinatorOf('group', group);
  const connect = (group: string) => KafkaSocket.connect(cluster.node(coordinatorOf(group)).kafkaPort);
  const [kept, overtaken] = VALUES.filter((group) => coordinatorOf(group) !== leader.nodeId);
  expect(await commit(await connect(kept!), kept!, 5)).toBe(0);
  expect(await commit(await connect(overtaken!), overtaken!, 4)).toBe(0);
  await leader.broker.hub.topics.partition('t', 0)!.deleteRecords(5);
  clock.skip(10 * DAY_MS);
  const expectOffset = (group: string, committedOffset: number) =>
    eventually(async () =>
      expect(await committed(await connect(group), group)).toMatchObject({ errorCode: 0, committedOffset }),
    );
  await cluster.settled();
  await expectOffset(overtaken!, -1);
  await expectOffset(kept!, 5);
});
