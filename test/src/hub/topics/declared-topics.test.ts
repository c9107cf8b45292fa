import { expect, test } from 'vitest';
import type { TopicConfigChange, TopicError } from '../../../../protocols/port/index.ts';
import type { DeclaredTopic } from '../../../../src/config/broker-config.ts';
import type { LocalHub } from '../../../../src/hub/hub.ts';
import { createTopic, openTestHub, TOPIC_DEFAULTS, temporaryDirectory } from '../hub-fixture.ts';

const declared = (name: string, partitions: number, config: Record<string, string> = {}): DeclaredTopic => ({
  name,
  partitions,
  config,
  origin: {
    topic: 'polylog.toml:3',
    partitions: 'polylog.toml:4',
    config: Object.fromEntries(Object.keys(config).map((key) => [key, 'polylog.toml:5'])),
  },
});

const set = (name: string, value: string): TopicConfigChange => ({ name, operation: 'set', value });

const reconfigure = (
  hub: LocalHub,
  topics: Partial<typeof TOPIC_DEFAULTS>,
  declaredTopics: DeclaredTopic[],
) => hub.reconfigure({ topics: { ...TOPIC_DEFAULTS, ...topics }, declaredTopics, advertised: new Map() });

const partitionsOf = (hub: LocalHub) =>
  hub.topics.list().map(({ name, partitions }) => [name, partitions.length]);

test('startup creates, alters and extends declared topics, and warns about a lower partition count', async () => {
  const directory = temporaryDirectory();
  const first = await openTestHub(directory, {
    declaredTopics: [declared('a', 2), declared('c', 5), declared('d', 1)],
  });
  await first.close();
  const { hub, log } = await openTestHub(directory, {
    declaredTopics: [
      declared('a', 3),
      declared('b', -1, { 'segment.bytes': '2048' }),
      declared('c', 4),
      declared('d', -1, { 'cleanup.policy': 'compact' }),
    ],
  });
  expect(partitionsOf(hub)).toEqual([
    ['a', 3],
    ['b', 1],
    ['c', 5],
    ['d', 1],
  ]);
  expect(hub.topics.get('d')?.config.cleanupPolicy).toBe('compact');
  expect(log.events('warn')).toEqual(['declared-topic-differs']);
});

test.each<[string, string, (hub: LocalHub) => Promise<unknown>]>([
  [
    'deletion',
    'topic "t" is declared at polylog.toml:3; remove it there and reload',
    (hub) => hub.topics.delete('t'),
  ],
  [
    'more partitions',
    'topic "t" has 2 partitions declared at polylog.toml:4; change it there and reload',
    (hub) => hub.topics.addPartitions('t', 3, { validateOnly: true }),
  ],
  [
    'a config change',
    'topic "t" has retention.ms=5000 declared at polylog.toml:5; change it there and reload',
    (hub) => hub.topics.alterConfig('t', [set('retention.ms', '1')]),
  ],
  [
    'a config reset',
    'topic "t" has retention.ms=5000 declared at polylog.toml:5; change it there and reload',
    (hub) => hub.topics.alterConfig('t', [set('segment.ms', '1000')], { others: 'reset' }),
  ],
])('a declared topic rejects %s', async (_, message, attempt) => {
  const { hub } = await openTestHub(temporaryDirectory(), {
    declaredTopics: [declared('t', 2, { 'retention.ms': '5000' })],
  });
  const rejection = (await attempt(hub)) as TopicError;
  expect(rejection).toMatchObject({ error: 'declared', message });
  expect(rejection.declaredAt).toBe(/polylog.toml:\d/.exec(message)?.[0]);
  expect(hub.topics.declaredAt('t')).toBe('polylog.toml:3');
  expect(hub.topics.describeConfig('t')?.find(({ name }) => name === 'retention.ms')?.value).toBe('5000');
});

test('undeclared settings and topics can be changed', async () => {
  const { hub } = await openTestHub(temporaryDirectory(), {
    declaredTopics: [declared('t', -1, { 'retention.ms': '5000' })],
  });
  await createTopic(hub, 'free');
  const kept = [set('retention.ms', '5000'), set('segment.ms', '1000')];
  expect(await hub.topics.alterConfig('t', kept, { others: 'reset' })).toBeUndefined();
  expect(await hub.topics.addPartitions('t', 3)).toBeUndefined();
  expect(await hub.topics.delete('free')).toBeUndefined();
  expect(hub.topics.declaredAt('free')).toBeUndefined();
});

test('a reload adds, changes and removes declarations', async () => {
  const { hub } = await openTestHub(temporaryDirectory(), { declaredTopics: [declared('gone', 1)] });
  await reconfigure(hub, {}, [declared('t', 2, { 'retention.ms': '5000' })]);
  expect(partitionsOf(hub)).toEqual([
    ['gone', 1],
    ['t', 2],
  ]);
  expect(await hub.topics.delete('gone')).toBeUndefined();
  expect(await hub.topics.delete('t')).toMatchObject({ error: 'declared' });
  await reconfigure(hub, {}, [declared('t', 3, { 'retention.ms': '6000' })]);
  expect(partitionsOf(hub)).toEqual([['t', 3]]);
  expect(hub.topics.describeConfig('t')?.find(({ name }) => name === 'retention.ms')?.value).toBe('6000');
});

test('a declaration that cannot be applied changes nothing', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  await createTopic(hub, 'a.b');
  const impossible = reconfigure(hub, { partitions: 7, config: { 'retention.ms': '1' } }, [
    declared('new', 1),
    declared('a_b', 1),
  ]);
  await expect(impossible).rejects.toMatchObject({ code: 'declared-topic' });
  expect(partitionsOf(hub)).toEqual([['a.b', 1]]);
  expect(hub.settings.defaultPartitions).toBe(1);
  expect(hub.topics.describeConfig('a.b')?.find(({ name }) => name === 'retention.ms')?.source).toBe(
    'default',
  );
});

test('new defaults apply immediately to topics without overrides and to their logs', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const follows = await createTopic(hub, 'follows');
  await createTopic(hub, 'own');
  await hub.topics.alterConfig('own', [set('max.message.bytes', '7')]);
  const events: string[] = [];
  hub.topics.onChange(({ kind, topic }) => void events.push(`${kind} ${topic.name}`));
  await reconfigure(
    hub,
    { partitions: 3, autoCreate: false, config: { 'max.message.bytes': '99', 'retention.ms': '77' } },
    [],
  );
  expect(hub.topics.get('follows')?.config.maxMessageBytes).toBe(99);
  expect(hub.topics.get('own')?.config.maxMessageBytes).toBe(7);
  expect(follows.partitions[0]?.log?.config.retentionMs).toBe(77);
  expect(events).toEqual(['configured follows', 'configured own']);
  expect((await createTopic(hub, 'new', -1)).partitions).toHaveLength(3);
  expect(await hub.topics.ensure('never')).toMatchObject({ error: 'unknown-topic' });
  expect(hub.settings).toMatchObject({ defaultPartitions: 3, autoCreate: false });
});

test('rejects invalid defaults', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  await expect(reconfigure(hub, { config: { nonsense: '1' } }, [])).rejects.toMatchObject({
    code: 'topic-config',
  });
});
