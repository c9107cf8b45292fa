import { expect, it, onTestFinished } from 'vitest';
import { ERROR_CODES } from '../../protocols/kafka/error-codes.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { addressOf, freePort } from '../helpers/ports.ts';
import { Bytes, type RawKafka } from '../helpers/raw-kafka.ts';
import { api } from '../protocols/kafka/kafka-requests.ts';
import * as load from './harness/greedy-loads.ts';
import { call, gzipBatch, plainBatch } from './harness/kafka-requests.ts';
import { type LimitedHub, MIB } from './harness/limited-hub.ts';
import { assertOthersServed, assertServedDuring } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

const OK = new Set([ERROR_CODES.NONE]);
const TOO_LARGE = new Set([ERROR_CODES.MESSAGE_TOO_LARGE]);

async function budgetActions(hub: LimitedHub, action: string): Promise<number> {
  return hub.metric(`polylog_memory_budget_actions_total{action="${action}"}`);
}

it('rejects a batch that decompresses beyond the default for 1 GiB, and delays parallel smaller ones', async () => {
  const hub = await startLimitedHub();
  expect(await assertServedDuring(hub, load.gzipBatches(hub, 16, 60 * MIB))).toEqual(TOO_LARGE);
  expect(await assertServedDuring(hub, load.gzipBatches(hub, 40))).toEqual(OK);
  expect(await budgetActions(hub, 'delayed')).toBeGreaterThan(0);
  await load.unreadFetches(hub, 120, 40);
  await expect.poll(() => budgetActions(hub, 'closed'), { timeout: 30_000 }).toBeGreaterThan(0);
  await assertOthersServed(hub);
});

it('stores and reads sixteen parallel batches of 60 MiB if the configuration allows that size', async () => {
  const hub = await startLimitedHub('[kafka]\ndecompressed_size_max = "64MiB"');
  expect(await assertServedDuring(hub, load.gzipBatches(hub, 16, 60 * MIB))).toEqual(OK);
  // Each fetch asks for one byte and gets a whole record.
  const fetchOne = (client: RawKafka, fetchOffset: number) => {
    client.pause();
    const topics = [{ topic: 'greedy', partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 1 }] }];
    return call(client, api.fetch, 4, { maxWaitMs: 0, minBytes: 0, topics }).catch(() => undefined);
  };
  (await load.kafkaClients(hub, 16)).forEach(fetchOne);
  await expect.poll(() => budgetActions(hub, 'closed'), { timeout: 60_000 }).toBeGreaterThan(0);
  await assertOthersServed(hub);
});

it('keeps no copy of a large response for each idle TLS connection', async () => {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const { ca, toml } = await createCertificates(directory.path);
  const port = await freePort();
  const hub = await startLimitedHub(
    `[[listener]]\nname = "tls"\nprotocol = "kafka"\nbind = "${addressOf(port)}"\nauth = ["plain"]\n${toml}`,
  );
  expect(await load.gzipBatches(hub, 1, 15 * MIB)).toEqual(OK);
  // One copy per connection would be 1,200 MiB.
  for (let count = 0; count < 80; count++) {
    const client = await hub.kafka('greedy', { port, ca });
    const { records } = await client.fetch('greedy', 0, 0);
    expect(records.map(({ value }) => value?.length)).toEqual([15 * MIB]);
  }
  expect(await budgetActions(hub, 'closed')).toBe(0);
  await assertOthersServed(hub);
});

it('receives 1.4 GiB of parallel requests with backpressure, and closes no connection', async () => {
  const hub = await startLimitedHub();
  expect(await assertServedDuring(hub, load.largeRequests(hub))).toEqual(TOO_LARGE);
  expect(await budgetActions(hub, 'paused')).toBeGreaterThan(0);
});

it('accepts large requests from others while incomplete ones fill a share, and closes a stalled one', async () => {
  const hub = await startLimitedHub();
  const stalled = await load.incompleteRequests(hub);
  await expect.poll(() => budgetActions(hub, 'paused'), { timeout: 10_000 }).toBeGreaterThan(0);
  const ordinary = await hub.kafka('ordinary');
  expect((await ordinary.produce('ordinary-kafka', 0, plainBatch(1_000_000))).error).toBe(0);
  await assertOthersServed(hub);
  await Promise.race(stalled.map(({ closed }) => closed));
  await assertOthersServed(hub);
});

it('serves full fetches to others while a user leaves its responses unread', async () => {
  const hub = await startLimitedHub();
  const [greedy, ordinary] = [await hub.kafka('greedy'), await hub.kafka('ordinary')];
  const batch = plainBatch(1_000_000);
  await load.times(60, () => greedy.produce('greedy', 0, batch));
  await load.times(3, () => ordinary.produce('ordinary-kafka', 0, batch));
  await load.unreadFetches(hub, 150, 40);
  await assertOthersServed(hub);
  expect((await ordinary.fetch('ordinary-kafka', 0, 0)).records.length).toBeGreaterThanOrEqual(3);
});

it('closes a connection whose request decodes or expands to too much', async () => {
  const hub = await startLimitedHub();
  const [first, second] = await load.kafkaClients(hub, 2);
  const partitions = 3_000_000;
  const request = new Bytes()
    .string('greedy')
    .i32(1)
    .string('greedy')
    .i32(partitions)
    .raw(Buffer.alloc(4 * partitions));
  await expect(first!.request(api.offsetFetch.key, 5, request.done())).rejects.toThrow(
    'closed the connection',
  );
  const offset = { partitionIndex: 0, committedOffset: 0, committedMetadata: 'm'.repeat(4000) };
  await call(second!, api.offsetCommit, 5, {
    memberId: '',
    generationIdOrMemberEpoch: -1,
    groupId: 'greedy',
    topics: [{ name: 'greedy', partitions: [offset] }],
  });
  const topics = [{ name: 'greedy', partitionIndexes: Array<number>(200_000).fill(0) }];
  await expect(call(second!, api.offsetFetch, 5, { groupId: 'greedy', topics })).rejects.toThrow(
    'closed the connection',
  );
  await assertOthersServed(hub);
});

it('serves others during a flood of expensive requests, and completes them all', async () => {
  const hub = await startLimitedHub();
  expect(await assertServedDuring(hub, load.metadataFlood(hub))).toEqual(new Set([1000]));
  const partitionData = Array(4000).fill({ index: 0, records: gzipBatch(120_000) });
  const request = { acks: -1, timeoutMs: 30_000, topicData: [{ name: 'greedy', partitionData }] };
  const { responses } = await assertServedDuring(
    hub,
    call(await hub.kafka('greedy'), api.produce, 7, request),
  );
  expect(new Set(responses[0]?.partitionResponses.map(({ errorCode }) => errorCode))).toEqual(OK);
});
