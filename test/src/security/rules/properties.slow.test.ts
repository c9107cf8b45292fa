// Compares the indexed decisions with a scan of every rule over every name of a small universe.
import { fc, test } from '@fast-check/vitest';
import { expect } from 'vitest';
import { Mappings } from '../../../../protocols/mapping/mappings.ts';
import { OVERFLOW_TOPIC } from '../../../../protocols/mapping/overflow-topic.ts';
import { RecordTopic } from '../../../../protocols/mapping/record-topic.ts';
import type { AccessRule, Operation, Principal } from '../../../../protocols/port/index.ts';
import { ReadablePrefixes } from '../../../../src/security/rules/readable-prefixes.ts';
import { mappingRule } from '../../../protocols/mapping/rule-fixture.ts';
import { naiveMatches } from '../../../protocols/mqtt/sessions/subscriptions/naive-matcher.ts';
import { accessOf, allow, ann, deny } from './rule-fixture.ts';

const RUNS = { seed: 19, numRuns: 200 };
const LEVELS = ['a', 'b', 'ab', ''];
const extend = (topics: string[]) => topics.flatMap((topic) => LEVELS.map((level) => `${topic}/${level}`));
const TOPICS = [...LEVELS, ...extend(LEVELS), ...extend(extend(LEVELS))].filter((topic) => topic !== '');
const NAMES = ['a', 'b', 'aa', 'ab', 'abb', 'of-a', 'a.b', '*'];
const OPERATIONS: Operation[] = ['read', 'write', 'alter', 'describe', 'alter-configs', 'describe-configs'];

const filterOf = (...extraLevels: string[]) =>
  fc
    .tuple(
      fc.array(fc.constantFrom(...LEVELS, '+', '+', '$SYS', ...extraLevels), { maxLength: 3 }),
      fc.boolean(),
    )
    .map(([levels, isOpen]) => [...levels, ...(isOpen ? ['#'] : [])].join('/') || '#');

const resource = fc.oneof(
  fc.record({
    kind: fc.constant('mqtt'),
    name: filterOf('{user}', '{client_id}', 'a{user}'),
    prefixed: fc.constant(false),
  }),
  fc.record({
    kind: fc.constantFrom('topic', 'group'),
    name: fc.constantFrom(...NAMES, '{user}', 'a{user}'),
    prefixed: fc.boolean(),
  }),
);
const subject = fc.record(
  {
    user: fc.constantFrom('*', '*', 'a', 'b'),
    from: fc.constantFrom('10.0.0.0/8', '0.0.0.0/0'),
    effect: fc.constantFrom('allow', 'allow', 'deny'),
    operations: fc.subarray<Operation | 'all'>([...OPERATIONS, 'all'], { minLength: 1 }),
  },
  { requiredKeys: ['user', 'effect', 'operations'] },
);
const ruleLists = fc.array(
  fc.tuple(subject, resource).map(([left, right]): AccessRule => ({ ...left, ...right })),
  { minLength: 3, maxLength: 14 },
);
const principals = fc.record({
  name: fc.constantFrom('a', 'b', 'a', 'b', '+', 'a/b', '*'),
  clientId: fc.constantFrom('a', 'b', '#', '$SYS', ''),
  listener: fc.constant('lan'),
  remoteAddress: fc.constantFrom('10.1.2.3', '::ffff:10.1.2.3', '192.0.2.1'),
});
const mappingLists = fc.shuffledSubarray(
  [
    mappingRule({ match: 'a/{x}/b', topic: 'of-{x}' }),
    mappingRule({ match: 'b/{x}', topic: 'a', key: '{x}' }),
    mappingRule({ match: 'b/{x}/{y}', topic: 'a{x}{y}', direction: 'in' }),
    mappingRule({ match: 'ab/#', topic: `${'x'.repeat(245)}{mqttTopic}` }),
    mappingRule({ match: 'a/#', preset: 'dotted' }),
    mappingRule({ match: '+/b' }),
    mappingRule({ match: '#', topic: 'b', direction: 'in' }),
  ],
  { maxLength: 3 },
);

type Resources = Partial<Record<AccessRule['kind'], string | undefined>>;

function bruteForce(
  rules: readonly AccessRule[],
  principal: Principal,
  operation: Operation,
  resources: Resources,
) {
  const matching = rules.filter(
    (rule) =>
      ['*', principal.name].includes(rule.user) &&
      (rule.from !== '10.0.0.0/8' || principal.remoteAddress.includes('10.')) &&
      matchesName(rule, principal, resources[rule.kind]),
  );
  const has = (effect: string, ...names: string[]) =>
    matching.some((rule) => rule.effect === effect && rule.operations.some((name) => names.includes(name)));
  if (has('deny', operation, 'all')) return false;
  if (operation === 'describe' && has('allow', 'read', 'write', 'alter')) return true;
  return (
    has('allow', operation, 'all') || (operation === 'describe-configs' && has('allow', 'alter-configs'))
  );
}

function matchesName(rule: AccessRule, { name: user, clientId = '' }: Principal, name: string | undefined) {
  if (name === undefined) return false;
  const usable = (value: string) => (/^[^+#/$]+$/.test(value) ? value : 'unmatchable');
  const pattern = rule.name.replaceAll('{user}', usable(user)).replaceAll('{client_id}', usable(clientId));
  if (rule.kind === 'mqtt') return naiveMatches(pattern, name);
  return rule.prefixed ? name.startsWith(pattern) : rule.name === '*' || name === pattern;
}

test.prop([ruleLists, principals, fc.constantFrom(...OPERATIONS)], RUNS)(
  'names match as in a scan',
  (rules, principal, operation) => {
    const access = accessOf(rules);
    const names = [...NAMES, 'a*', ''].flatMap((name) => [name, `${name}z`]);
    const expected = names.filter((group) => bruteForce(rules, principal, operation, { group }));
    expect(names.filter((name) => access.allows(principal, operation, 'group', name))).toEqual(expected);
    expect(access.allowsAny(principal, operation, 'group')).toBe(expected.length > 0);
  },
);

test.prop([ruleLists, principals, mappingLists, fc.array(filterOf(), { minLength: 5 })], RUNS)(
  'MQTT topics match as in a scan, and a filter with a readable topic is accepted and keeps it when narrowed',
  (rules, principal, mappingRules, filters) => {
    const access = accessOf(rules, mappingRules);
    const mappings = new Mappings({ rules: mappingRules, topicLevelsMax: 4 });
    const messages = [
      ...TOPICS.map((mqtt) => ({ mqtt, topic: mappings.map(mqtt).kafkaTopic })),
      { mqtt: '$SYS/a', topic: undefined },
    ];
    const readable = messages.filter((message) => bruteForce(rules, principal, 'read', message));
    expect(messages.filter(({ mqtt, topic }) => access.allowsMqtt(principal, 'read', mqtt, topic))).toEqual(
      readable,
    );
    const refused = filters.filter((filter) => !access.allowsSubscription(principal, filter));
    expect(refused.filter((filter) => readable.some(({ mqtt }) => naiveMatches(filter, mqtt)))).toEqual([]);

    const misjudged = filters.flatMap((filter) =>
      messages.filter(({ mqtt, topic }) =>
        [topic ?? OVERFLOW_TOPIC, OVERFLOW_TOPIC].some((storedIn) => {
          if (!naiveMatches(filter, mqtt)) return false;
          const parts = access.readableParts(principal, filter, storedIn) ?? {
            filters: [filter],
            isExact: true,
          };
          const isKept = parts.filters.some((part) => naiveMatches(part, mqtt));
          return access.allowsMqtt(principal, 'read', mqtt, storedIn) ? !isKept : isKept && parts.isExact;
        }),
      ),
    );
    expect(misjudged).toEqual([]);
  },
);

test.prop([ruleLists, filterOf(), principals, mappingLists], RUNS)(
  'a readable prefix covers only readable topics',
  (otherRules, filter, principal, mappingRules) => {
    const rules = [...otherRules, allow('read', 'mqtt', filter)];
    const { policy } = accessOf(rules, mappingRules);
    const messages = TOPICS.flatMap((mqtt) => ['a', 'b'].map((topic) => ({ mqtt, topic })));
    const denied = messages.filter((message) => !bruteForce(rules, principal, 'read', message));
    for (const readable of messages.filter((message) => !denied.includes(message))) {
      const prefixes = new ReadablePrefixes();
      prefixes.learn(policy, principal, readable.mqtt, readable.topic);
      expect(denied.filter(({ mqtt, topic }) => prefixes.covers(principal, mqtt, topic))).toEqual([]);
    }
  },
);

test.prop([filterOf(), mappingLists], RUNS)(
  'no topic that stores a denied message can be read',
  (filter, mappingRules) => {
    const access = accessOf([allow('read', 'topic', '*'), deny('read', 'mqtt', filter)], mappingRules);
    const mappings = new Mappings({ rules: mappingRules, topicLevelsMax: 4 });
    const storing = TOPICS.filter((mqtt) => naiveMatches(filter, mqtt)).flatMap(
      (mqtt) => mappings.map(mqtt).kafkaTopic ?? [],
    );
    expect(storing.filter((topic) => access.allows(ann, 'read', 'topic', topic))).toEqual([]);
  },
);

test.prop([ruleLists, principals, mappingLists, fc.constantFrom('a', 'b', 'of-a', 'a.b')], RUNS)(
  'a key is refused exactly if its producer may not publish to the resulting MQTT topic',
  (otherRules, principal, mappingRules, kafkaTopic) => {
    const rules = [...otherRules, allow('write', 'topic', kafkaTopic)];
    fc.pre(bruteForce(rules, principal, 'write', { topic: kafkaTopic }));
    const guard = accessOf(rules, mappingRules).recordGuard(principal, kafkaTopic);
    const mappings = new Mappings({ rules: mappingRules, topicLevelsMax: 4 });
    const name = mappings.createTopicName(kafkaTopic);
    const keys = [null, ...TOPICS.map((topic) => Buffer.from(topic))];
    const expected = keys.map((key) => {
      const mqtt = new RecordTopic(mappings).readUnstored(name, key).text;
      const topic = mqtt === kafkaTopic ? mqtt : mappings.map(mqtt).kafkaTopic;
      return bruteForce(rules, principal, 'write', { mqtt, topic }) ? undefined : mqtt;
    });
    expect(keys.map((key) => guard?.forbiddenTopic(key, []))).toEqual(expected);
  },
);
