// Dead letters and rejects: their content, and the user on whose behalf they are written.

import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { ERROR_CODES } from '../../../protocols/kafka/error-codes.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { KafkaSocket } from '../../helpers/kafka-socket.ts';
import { TEST_ACTOR } from '../../helpers/secure-hub.ts';
import { eventually } from '../../helpers/wait.ts';
import { api } from '../kafka/kafka-requests.ts';
import { COPY_RECORDS, DEAD_LETTER_TOPIC, MESSAGE, recordsOf, startWritesHub, store } from './fixture.ts';

const COMPACTED = { 'cleanup.policy': 'compact' };
const copiesTo = (topic: string) => ({ [DEAD_LETTER_TOPIC]: topic, [COPY_RECORDS]: 'true' });

const running = await startWritesHub();
afterAll(() => running.stop());
const { hub, clock, http, create, createSource, deny, writers } = running;
const { configureQueue, rejectJobs, queueProblem } = running;
const problems = async () => JSON.stringify(await http('GET', '/api/v1/problems', undefined, 'root'));

/** Lets the queues retry until the topic has this many records. */
const untilRecords = (topic: string, count: number) =>
  eventually(async () => {
    clock.skip(1000);
    expect(await recordsOf(hub, topic)).toHaveLength(count);
  });

describe('a compacted dead-letter topic', () => {
  test('holds a record without a key, takes the others, and takes it too once it is not compacted', async () => {
    const [source, target] = [await createSource(), await create('dlq.compacted', COMPACTED)];
    await store(hub, source, { ...MESSAGE, key: null, value: 'keyless' });
    await store(hub, source, { ...MESSAGE, value: 'keyed' });
    await configureQueue(source, copiesTo(target));
    await rejectJobs(source, source, 2);
    expect(await queueProblem(source)).toContain('"dlq.compacted" is compacted');
    expect(await problems()).toContain('queue-failing');
    expect(await recordsOf(hub, target)).toMatchObject([{ value: 'keyed' }]);
    await hub.topics.alterConfig(target, [{ name: 'cleanup.policy', operation: 'set', value: 'delete' }]);
    await untilRecords(target, 2);
  });

  test('is listed as a problem of a sink', async () => {
    const target = await create('dlq.sink', COMPACTED);
    expect(await writers['sink dead letter'](target, { ...MESSAGE, key: null })).toBe('held');
    await eventually(async () => {
      clock.skip(10_000);
      expect(await problems()).toMatch(/dlq\.sink.{0,3} is compacted/);
    });
  });

  test.each(['queue dead letter', 'sink dead letter', 'schema rejects'] as const)(
    'gets the key of an oversized %s, and no tombstone',
    async (writer) => {
      const target = await create(`dlq.large-${writer.split(' ')[0]}`, {
        ...COMPACTED,
        'max.message.bytes': '100',
      });
      await writers[writer](target, { ...MESSAGE, value: 'v'.repeat(200) });
      expect(await recordsOf(hub, target)).toMatchObject([{ key: 'k', value: '' }]);
    },
  );
});

test.each(['queue dead letter', 'sink dead letter'] as const)(
  'a %s keeps a value near the limit',
  async (writer) => {
    const target = await create(`dlq.near-${writer.split(' ')[0]}`);
    await writers[writer](target, { ...MESSAGE, value: 'v'.repeat(1_047_800) });
    expect((await recordsOf(hub, target)).map(({ value }) => value?.length)).toEqual([1_047_800]);
  },
);

describe("a queue's dead-letter setting", () => {
  const patch = (queue: string, settings: object, user = 'olga') =>
    http('PATCH', `/api/v1/queues/${queue}/settings`, { settings }, user);

  test('needs read on the sources', async () => {
    const [source, target] = [await createSource(), await create('dlq.readable')];
    await store(hub, source, MESSAGE);
    await rejectJobs(source, source);
    await deny('read', 'topic', source, 'olga');
    expect(await patch(source, copiesTo(target))).toMatchObject({
      status: 403,
      error: { message: expect.stringContaining(`read topic "${source}"`) },
    });
    expect(await patch(source, { [DEAD_LETTER_TOPIC]: target }, 'root')).toMatchObject({ status: 200 });
    expect(await patch(source, { [COPY_RECORDS]: 'true' })).toMatchObject({ status: 403 });
    expect(await patch(source, { 'share.delivery.count.limit': '3' })).toMatchObject({ status: 200 });
    expect(await patch(source, { [DEAD_LETTER_TOPIC]: null })).toMatchObject({ status: 200 });
  });

  test('needs write on the target', async () => {
    await deny('write', 'topic', 'dlq.other-team');
    const denied = vi.spyOn(hub.access, 'denied');
    expect(await configureQueue('mine', copiesTo('dlq.other-team'))).toBe(
      ERROR_CODES.TOPIC_AUTHORIZATION_FAILED,
    );
    expect(denied).toHaveBeenCalledWith(expect.anything(), 'write', 'topic', 'dlq.other-team');
  });

  test('holds the records of a denied source that joins later, also after a restart, until an admin sets it', async () => {
    const directory = temporaryDirectory();
    let own = await startWritesHub('', directory.path);
    onTestFinished(() => own.stop().then(directory.remove));
    const [secret, open, target] = [
      await own.create('secret'),
      await own.create('open'),
      await own.create('dlq.q'),
    ];
    await own.deny('read', 'topic', secret);
    expect(await own.configureQueue('q', copiesTo(target))).toBe(0);
    await own.stop();
    own = await startWritesHub('', directory.path);
    for (const source of [secret, open]) {
      await store(own.hub, source, { ...MESSAGE, value: source });
      await own.rejectJobs('q', source);
    }
    const untilValues = (...values: string[]) =>
      eventually(async () => {
        own.clock.skip(1000);
        expect((await recordsOf(own.hub, target)).map(({ value }) => value)).toEqual(values);
      });
    await untilValues('open');
    expect(await own.queueProblem('q')).toContain('"ANONYMOUS" may not read topic "secret"');
    await own.http('PATCH', '/api/v1/queues/q/settings', { settings: copiesTo(target) }, 'root');
    await untilValues('open', 'secret');
  });

  test('keeps working if it was stored without a user, and logs that once', async () => {
    const [source, target] = [await createSource(), await create('dlq.unchecked')];
    await store(hub, source, MESSAGE);
    const changes = [{ name: DEAD_LETTER_TOPIC, value: target }];
    await hub.queues.ask('configure', source, {
      changes,
      others: 'kept',
      validateOnly: false,
      owner: undefined,
    });
    for (const count of [1, 2]) {
      await rejectJobs(source, source);
      await untilRecords(target, count);
      await queueProblem(source);
    }
    expect(running.logged.filter((line) => line.includes('queue-dead-letters-unchecked'))).toEqual([
      expect.stringContaining(target),
    ]);
  });

  test('follows the rights of its user', async () => {
    const [source, target] = [await createSource(), await create('dlq.revoked')];
    await store(hub, source, MESSAGE);
    await configureQueue(source, copiesTo(target));
    const allowAgain = await deny('write', 'topic', target);
    await rejectJobs(source, source);
    expect(await queueProblem(source)).toContain('may not write to topic "dlq.revoked"');
    await allowAgain();
    await untilRecords(target, 1);
  });

  test('stops working when its user is deleted, although a rule for everyone allows it', async () => {
    const [source, target] = [await createSource(), await create('dlq.deleted')];
    await store(hub, source, MESSAGE);
    const user = { name: 'dora', password: 'dora-password', role: 'operator' };
    expect(await http('POST', '/api/v1/users', user, 'root')).toMatchObject({ name: 'dora' });
    const rule = { user: '*', effect: 'allow', operations: ['all'], kind: 'topic', prefixed: false } as const;
    await hub.rules.add(
      TEST_ACTOR,
      [source, target].map((name) => ({ ...rule, name })),
    );
    expect(await patch(source, copiesTo(target), 'dora')).toMatchObject({ status: 200 });
    expect(await hub.users.remove(TEST_ACTOR, 'dora')).toBeUndefined();
    await rejectJobs(source, source);
    expect(await queueProblem(source)).toContain('"dora" was deleted');
  });
});

test('naming a rejects topic needs read on the topic, and write on the rejects topic', async () => {
  const name = 'polylog.schema.rejects.topic';
  const socket = await KafkaSocket.connect(running.port('kafka'));
  const attempts = async (source: string, value: string, isReadable = false) => {
    await create(source);
    for (const topic of isReadable ? [] : [source, `${source}-kafka`, `${source}-http`])
      await deny('read', 'topic', topic, '*');
    const configs = [{ name, value, configOperation: 0 }];
    const resources = [{ resourceType: 2, resourceName: source, configs }];
    const topic = {
      name: `${source}-kafka`,
      numPartitions: 1,
      replicationFactor: 1,
      assignments: [],
      configs,
    };
    const config = { [name]: value };
    return [
      (await socket.request(api.incrementalAlterConfigs, 1, { resources, validateOnly: false })).responses[0]!
        .errorCode,
      (await socket.request(api.createTopics, 7, { topics: [topic], timeoutMs: 10_000, validateOnly: false }))
        .topics[0]!.errorCode,
      (await http('PATCH', `/api/v1/topics/${source}`, { config }, 'olga')).status,
      (await http('POST', '/api/v1/topics', { topic: `${source}-http`, config }, 'olga')).status,
    ];
  };
  const { NONE, TOPIC_AUTHORIZATION_FAILED: DENIED } = ERROR_CODES;
  expect(await attempts('payroll', ' readable')).toEqual([DENIED, DENIED, 403, 403]);
  await deny('write', 'topic', 'unwritable', '*');
  expect(await attempts('doors', 'unwritable', true)).toEqual([DENIED, DENIED, 403, 403]);
  expect(await attempts('salaries', 'writable', true)).toEqual([NONE, NONE, 200, 201]);
});
