// Thousands of well-behaved clients that act at the same moment.
import { expect, it, onTestFinished } from 'vitest';
import { hashPassword } from '../../src/security/users/hashing.ts';
import { api, produceOf } from '../protocols/kafka/kafka-requests.ts';
import { rawBatch, simpleRecord } from '../protocols/kafka/records/raw-batch.ts';
import { kafkaClients } from './harness/greedy-loads.ts';
import { call } from './harness/kafka-requests.ts';
import { basicAuthorization, type LimitedHub, passwordOf } from './harness/limited-hub.ts';
import { connectMany, MqttSocket, times } from './harness/mqtt-socket.ts';
import { assertOthersServed, assertServedDuring } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

const TRANSACTIONAL = 0x10;
const CONNECT_TIMEOUT_MS = 5000;

async function restart(hub: LimitedHub, heapMiB?: number): Promise<LimitedHub> {
  const next = await hub.restart(heapMiB);
  onTestFinished(() => next.stop());
  return next;
}

it('admits 3,000 impatient devices with passwords while it serves a connected client, also after kill -9', async () => {
  const names = times(3000, (index) => `device-${index}`);
  // Each user's login needs its own hash, even if the passwords are equal.
  const password = Buffer.from(passwordOf('device'));
  const hash = await hashPassword(String(password));
  const first = await startLimitedHub(
    names.map((name) => `[[user]]\nname = "${name}"\npassword_hash = "${hash}"`).join('\n'),
  );
  const connectFleet = async (hub: LimitedHub, sessionPresent: boolean) => {
    const session = { password, clean: false, properties: { sessionExpiryInterval: 3600 } };
    const connected = await hub.mqtt('ordinary');
    const logIn = async (name: string, isRetry = false): Promise<void> => {
      const { connack } = await MqttSocket.connect(
        hub,
        name,
        { ...session, clientId: name },
        CONNECT_TIMEOUT_MS,
      );
      if (connack === undefined) return logIn(name, true);
      expect(connack.reasonCode).toBe(0);
      // An attempt that timed out may have created the session.
      if (sessionPresent || !isRetry) expect(connack.sessionPresent).toBe(sessionPresent);
    };
    const logins = names.map((name) => logIn(name));
    await Promise.race(logins);
    const published = connected.publishAsync('ordinary/a', 'x', { qos: 1 }).then(() => 'published');
    expect(await Promise.race([published, Promise.all(logins)])).toBe('published');
    await Promise.all(logins);
    await assertOthersServed(hub);
  };
  await connectFleet(first, false);
  await connectFleet(await restart(first), true);
}, 600_000);

it('restarts with 5,000 groups and 1,000 open transactions', async () => {
  const first = await startLimitedHub('[kafka]\ngroup_initial_rebalance_delay = "0s"');
  let clients = await kafkaClients(first, 100);
  const forEach = <Result>(
    count: number,
    work: (client: (typeof clients)[0], id: string, index: number) => Promise<Result>,
  ) => Promise.all(times(count, (index) => work(clients[index % clients.length]!, `greedy-${index}`, index)));
  const members = await forEach(5000, async (client, groupId, committedOffset) => {
    const protocols = [{ name: 'range', metadata: Buffer.alloc(50) }];
    const join = { groupId, sessionTimeoutMs: 600_000, memberId: '', protocolType: 'other', protocols };
    const { memberId, generationId } = await call(client, api.joinGroup, 0, join);
    const member = { groupId, memberId, generationId };
    await call(client, api.syncGroup, 0, {
      ...member,
      assignments: [{ memberId, assignment: Buffer.alloc(50) }],
    });
    const topics = [
      { name: 'greedy', partitions: [{ partitionIndex: 0, committedOffset, committedMetadata: '' }] },
    ];
    await call(client, api.offsetCommit, 5, { ...member, generationIdOrMemberEpoch: generationId, topics });
    return member;
  });
  const producers = await forEach(1000, async (client, transactionalId) => {
    const { producerId, producerEpoch } = await call(client, api.initProducerId, 1, {
      transactionalId,
      transactionTimeoutMs: 600_000,
    });
    await call(client, api.addPartitionsToTxn, 1, {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: producerEpoch,
      v3AndBelowTopics: [{ name: 'greedy', partitions: [0] }],
    });
    const fields = {
      attributes: TRANSACTIONAL,
      producerId: BigInt(producerId),
      producerEpoch,
      baseSequence: 0,
    };
    const batch = rawBatch([simpleRecord(0, null, Buffer.from('x'))], {
      ...fields,
      baseTimestamp: BigInt(Date.now()),
    });
    await call(client, api.produce, 7, { ...produceOf('greedy', batch), transactionalId });
    return { transactionalId, producerId, producerEpoch };
  });

  const hub = await restart(first);
  clients = await kafkaClients(hub, 100);
  const fetchCommitted = async () => {
    const topics = [
      { topic: 'greedy', partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 << 20 }] },
    ];
    const { responses } = await call(clients[0]!, api.fetch, 5, {
      maxWaitMs: 0,
      minBytes: 0,
      isolationLevel: 1,
      topics,
    });
    return responses[0]?.partitions[0];
  };
  expect(await fetchCommitted()).toMatchObject({ highWatermark: 1000, lastStableOffset: 0 });
  const groups = forEach(5000, async (client, groupId, index) => {
    const { errorCode } = await call(client, api.heartbeat, 0, members[index]!);
    const { topics } = await call(client, api.offsetFetch, 3, { groupId, topics: null });
    expect([errorCode, topics[0]?.partitions[0]?.committedOffset]).toEqual([0, index]);
  });
  const transactions = forEach(1000, async (client, _id, index) => {
    const { errorCode } = await call(client, api.endTxn, 1, {
      ...producers[index]!,
      committed: index % 2 === 0,
    });
    expect(errorCode).toBe(0);
  });
  await assertServedDuring(hub, Promise.all([groups, transactions]));
  await expect.poll(fetchCommitted).toMatchObject({ lastStableOffset: 2000 });
  expect((await fetchCommitted())?.abortedTransactions).toHaveLength(500);
});

it('serves a new topic and the metrics beside 7,500 queues', async () => {
  const hub = await startLimitedHub('[mqtt]\nqueues = true');
  const workers = await connectMany(hub, 75);
  await Promise.all(
    workers.map((worker, at) =>
      worker.subscribe(
        times(100, (index) => `$queue/greedy-${at}-${index}/greedy/#`),
        1,
      ),
    ),
  );
  const last = await MqttSocket.connect(hub, 'greedy');
  await last.subscribe(['$queue/greedy-last/greedy-new/#'], 1);
  await (await hub.mqtt('greedy')).publishAsync('greedy-new/job', 'job', { qos: 1 });
  expect((await last.next('publish'))?.topic).toBe('greedy-new/job');

  const headers = { authorization: basicAuthorization('admin') };
  const scrape = fetch(`${hub.process.adminUrl}/metrics`, { headers }).then((response) => response.text());
  const text = await assertServedDuring(hub, scrape);
  expect(text.match(/^polylog_queue_backlog_records\{/gm)).toHaveLength(7501);
  expect(text.match(/^# TYPE polylog_queue_backlog_records /gm)).toHaveLength(1);
});

it('refuses only the greedy user instead of running out of heap, and recovers when its clients leave', async () => {
  const hub = await restart(await startLimitedHub('', 'limits.connections = 100000'), 96);
  const clients: MqttSocket[] = [];
  while (clients.every(({ connack }) => connack !== undefined))
    clients.push(...(await connectMany(hub, 100)));
  expect(await hub.metric('polylog_memory_short')).toBe(1);
  clients[0]!.send({ cmd: 'pingreq' });
  expect(await clients[0]!.next('pingresp')).toBeDefined();
  await assertOthersServed(hub);
  const ordinary = await MqttSocket.connect(hub, 'ordinary');
  expect(await ordinary.publish(['ordinary/status'], 'on', true)).toEqual([0]);
  const transaction = { transactionalId: 'ordinary', transactionTimeoutMs: 60_000 };
  expect(await call(await hub.kafka('ordinary'), api.initProducerId, 1, transaction)).toMatchObject({
    errorCode: 0,
  });
  expect((await MqttSocket.connect(hub, 'greedy')).connack).toBeUndefined();
  for (const { socket } of clients) socket.destroy();
  const isShort = () => hub.metric('polylog_memory_short').catch(() => undefined);
  await expect.poll(isShort, { timeout: 60_000, interval: 500 }).not.toBe(1);
  await assertOthersServed(hub);
  expect(await isShort()).toBe(0);
});
