// Unit tests of forward mapping, reverse mapping and rule validation.
import { fc, test } from '@fast-check/vitest';
import { describe, expect, it } from 'vitest';
import { mappingConflicts } from '../../../protocols/mapping/conflicts.ts';
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import type { Pattern } from '../../../protocols/mapping/pattern.ts';
import { covers, intersects, matchPattern, parsePattern } from '../../../protocols/mapping/pattern.ts';
import type { MappingRule } from '../../../protocols/mapping/rule.ts';
import {
  dottedName,
  escapeTopicPart,
  topicOfDottedName,
  unescapeTopicPart,
} from '../../../protocols/mapping/topic-escape.ts';
import { naiveMatches } from '../mqtt/sessions/subscriptions/naive-matcher.ts';
import { mappingRule } from './rule-fixture.ts';

function toKafka(rules: readonly MappingRule[], mqttTopic: string, clientId = 'c1') {
  const mapped = new Mappings({ rules }).map(mqttTopic);
  return [mapped.kafkaTopic, mapped.keyOf(clientId)];
}

function toMqtt(rules: readonly MappingRule[], kafkaTopic: string, key: string | null): string | undefined {
  const mappings = new Mappings({ rules });
  const reverseMapping = mappings.createTopicName(kafkaTopic).reverseMapping;
  if (reverseMapping === undefined) return undefined;
  const bytes = Buffer.from(key ?? '');
  const [start, end] = key === null ? [-1, -1] : [0, bytes.length];
  const first = mappings.reverseMapKey(reverseMapping, bytes, start, end)?.toString();
  // The cached result must match.
  expect(mappings.reverseMapKey(reverseMapping, bytes, start, end)?.toString()).toBe(first);
  return first;
}

function patternOf(text: string): Pattern {
  const pattern = parsePattern(text);
  if (typeof pattern === 'string') throw new Error(pattern);
  return pattern;
}

const TELEMETRY = mappingRule({ match: 'plant/{site}/+/telemetry/#', topic: 'telemetry-{site}' });
const STATE = mappingRule({ match: 'device/{id}/state', topic: 'states', key: '{id}' });
const ALARM = mappingRule({
  match: '{site}/alarm/{line}',
  topic: 'alarm.{site}.x',
  key: '{clientId}/{line}',
});
const DOTTED = mappingRule({ match: '#', preset: 'dotted' });

describe('from MQTT to Kafka', () => {
  it.each([
    ['without a rule, the first level', [], 'plant/b/7', ['plant', 'plant/b/7']],
    [
      'a capture in the topic',
      [TELEMETRY],
      'plant/berlin/7/telemetry/temp',
      ['telemetry-berlin', 'plant/berlin/7/telemetry/temp'],
    ],
    [
      '# also matches the parent level',
      [TELEMETRY],
      'plant/berlin/7/telemetry',
      ['telemetry-berlin', 'plant/berlin/7/telemetry'],
    ],
    ['one level too few', [TELEMETRY], 'plant/berlin/telemetry', ['plant', 'plant/berlin/telemetry']],
    ['a capture in the key', [STATE], 'device/42/state', ['states', '42']],
    ['the client in the key', [ALARM], 'berlin/alarm/3', ['alarm.berlin.x', 'c1/3']],
    [
      'characters that Kafka does not allow',
      [TELEMETRY],
      'plant/Köln 1/7/telemetry',
      ['telemetry-K_c3_b6ln_201', 'plant/Köln 1/7/telemetry'],
    ],
    ['a separator within a value', [ALARM], 'a.b/alarm/3', ['alarm.a_2eb.x', 'c1/3']],
    ['the first rule that matches', [STATE, DOTTED], 'device/42/state', ['states', '42']],
    ['the next one otherwise', [STATE, DOTTED], 'device/42', ['device.42', 'device/42']],
    ['dots for slashes', [DOTTED], 'a/b/c', ['a.b.c', 'a/b/c']],
    ['dots within levels', [DOTTED], 'a.b/c', ['a_2eb.c', 'a.b/c']],
    ['empty levels', [DOTTED], '/a//b', ['.a..b', '/a//b']],
    ['nothing but a slash', [DOTTED], '/', ['_2f', '/']],
    [
      'a key template without a topic template',
      [mappingRule({ match: 'a/{x}', key: '{x}' })],
      'a/1',
      ['a', '1'],
    ],
    ['an illegal name', [mappingRule({ match: 'x/{a}', topic: '{a}' })], 'x/..', ['__mqtt_overflow', 'x/..']],
    [
      'a reserved name',
      [mappingRule({ match: 'x/{a}', topic: '{a}' })],
      'x/__state',
      ['__mqtt_overflow', 'x/__state'],
    ],
  ] as const)('%s', (_label, rules, mqttTopic, stored) => {
    expect(toKafka(rules, mqttTopic)).toEqual(stored);
  });

  it('a name that would be too long ends in a digest', () => {
    const [name] = toKafka([DOTTED], `${'x'.repeat(300)}/a`);
    expect(name).toMatch(/^x{216}_[0-9a-f]{32}$/);
    expect(name).not.toBe(toKafka([DOTTED], `${'x'.repeat(300)}/b`)[0]);
  });
});

describe('from Kafka to MQTT', () => {
  it.each([
    [
      'the key is the topic',
      [TELEMETRY],
      'telemetry-berlin',
      'plant/berlin/7/telemetry/temp',
      'plant/berlin/7/telemetry/temp',
    ],
    [
      'a key that contradicts the topic capture',
      [TELEMETRY],
      'telemetry-berlin',
      'plant/paris/7/telemetry/temp',
      undefined,
    ],
    ['a key that does not match the pattern', [TELEMETRY], 'telemetry-berlin', 'temp', undefined],
    ['no key', [TELEMETRY], 'telemetry-berlin', null, undefined],
    ['the key is a capture', [STATE], 'states', '42', 'device/42/state'],
    ['a capture that would be two levels', [STATE], 'states', '4/2', undefined],
    ['an empty key', [STATE], 'states', '', 'device//state'],
    ['null is not empty', [STATE], 'states', null, undefined],
    ['topic and key together', [ALARM], 'alarm.a_2eb.x', 'anybody/3', 'a.b/alarm/3'],
    ['another topic', [ALARM], 'alarms', 'anybody/3', undefined],
    ['a non-canonical escape', [ALARM], 'alarm._41.x', 'c/3', undefined],
    ['escapes that are not UTF-8', [ALARM], 'alarm._ff.x', 'c/3', undefined],
    ['dots', [DOTTED], 'a.b.c', null, 'a/b/c'],
    ['dots, whatever the key', [DOTTED], 'a.b.c', 'k', 'a/b/c'],
    ['dots, an escape', [DOTTED], 'a_2eb.c', null, 'a.b/c'],
    ['dots, a non-canonical escape', [DOTTED], 'a_41', null, undefined],
    ['dots, the slash', [DOTTED], '_2f', null, '/'],
    ['a topic matched by an earlier rule', [STATE, DOTTED], 'device.42.state', null, undefined],
    ['a rule that delivers nothing', [{ ...STATE, direction: 'in' }], 'states', '42', undefined],
  ] as const)('%s', (_label, rules, kafkaTopic, key, mqttTopic) => {
    expect(toMqtt(rules, kafkaTopic, key)).toBe(mqttTopic);
  });

  it('a topic unrelated to any rule has no reverse mapping', () => {
    expect(
      new Mappings({ rules: [STATE, TELEMETRY] }).createTopicName('orders').reverseMapping,
    ).toBeUndefined();
  });

  const level = fc.string({
    unit: fc.constantFrom('a', '.', '-', '_', ' ', 'é', '4', '1', '2', 'e'),
    maxLength: 6,
  });
  const topicName = fc
    .array(level, { minLength: 1, maxLength: 5 })
    .map((levels) => levels.join('/'))
    .filter((name) => name !== '');

  test.prop([topicName])('dotted names are valid and reversible', (topic) => {
    const name = dottedName(topic);
    expect(name).toMatch(/^(?!\.{1,2}$)[A-Za-z0-9._-]+$/);
    expect(topicOfDottedName(name)).toBe(topic);
    const rules = [DOTTED];
    if (toKafka(rules, topic)[0] === name) expect(toMqtt(rules, name, null)).toBe(topic);
  });

  test.prop([fc.string({ unit: 'binary', maxLength: 20 }), fc.constantFrom('', '.', '-', 'x')])(
    'escaping round-trips',
    (text, extraEscapes) => {
      const wellFormed = Buffer.from(text).toString();
      expect(unescapeTopicPart(escapeTopicPart(wellFormed, extraEscapes))).toBe(wellFormed);
    },
  );

  test.prop([level, level, fc.uuid()])(
    'reverse mapping restores the original topic',
    (site, line, clientId) => {
      const topic = `${site}/alarm/${line}`;
      const [kafkaTopic, key] = toKafka([ALARM], topic, clientId);
      if (kafkaTopic !== undefined) expect(toMqtt([ALARM], kafkaTopic, key ?? '')).toBe(topic);
    },
  );
});

describe('patterns', () => {
  const level = fc.constantFrom('a', 'b', '', '+', '{x}');
  const filter = fc
    .tuple(fc.array(level, { minLength: 1, maxLength: 4 }), fc.boolean())
    .map(([levels, endsWithHash]) => {
      const once = levels.map((text, index) => (text === '{x}' && levels.indexOf(text) < index ? '+' : text));
      return [...once, ...(endsWithHash ? ['#'] : [])].join('/');
    })
    .filter((text) => text !== '');
  const topics = fc.array(
    fc
      .array(fc.constantFrom('a', 'b', '', 'c'), { minLength: 1, maxLength: 5 })
      .map((levels) => levels.join('/')),
    { minLength: 20, maxLength: 60 },
  );
  const toFilter = (text: string) => text.replaceAll('{x}', '+');

  test.prop([filter, topics])('match as filters do', (text, names) => {
    for (const name of names) {
      const matches = matchPattern(patternOf(text), name) !== undefined;
      expect([text, name, matches]).toEqual([text, name, naiveMatches(toFilter(text), name)]);
    }
  });

  test.prop([filter, filter, topics])(
    'covers and intersects agree with the naive matcher',
    (left, right, names) => {
      const [leftPattern, rightPattern] = [patternOf(left), patternOf(right)];
      for (const name of names) {
        const [inLeft, inRight] = [naiveMatches(toFilter(left), name), naiveMatches(toFilter(right), name)];
        if (inLeft && inRight)
          expect([left, right, intersects(leftPattern, rightPattern)]).toEqual([left, right, true]);
        if (inRight && !inLeft)
          expect([left, right, covers(leftPattern, rightPattern)]).toEqual([left, right, false]);
      }
    },
  );

  it('intersect if some topic matches both', () => {
    expect(intersects(patternOf('a/+/c'), patternOf('+/b/#'))).toBe(true);
    expect(intersects(patternOf('a/b'), patternOf('a/b/c'))).toBe(false);
    expect(intersects(patternOf('a/#'), patternOf('a'))).toBe(true);
    expect(covers(patternOf('a/#'), patternOf('a/b/+'))).toBe(true);
  });
});

describe('rule options', () => {
  it('replay is rejected for a filter that overlaps a replay = false rule', () => {
    const mappings = new Mappings({ rules: [mappingRule({ match: 'secret/{x}/log', replay: false })] });
    expect(
      ['secret/#', 'secret/1/log', '+/+/log', '#'].map((filter) => mappings.allowsReplay(filter)),
    ).toEqual([false, false, false, false]);
    expect(['secret/1', 'open/#', '+/+'].map((filter) => mappings.allowsReplay(filter))).toEqual([
      true,
      true,
      true,
    ]);
  });

  it('isolation is that of the first rule that stores in the Kafka topic', () => {
    const mappings = new Mappings({
      rules: [
        mappingRule({ match: 'fast/{x}', topic: 'fast-{x}', isolation: 'read_uncommitted' }),
        mappingRule({ match: 'a/#', isolation: 'read_uncommitted' }),
        DOTTED,
      ],
    });
    expect(['fast-1', 'a', 'a.b', 'fast'].map((topic) => mappings.visibilityOf(topic))).toEqual([
      'highWatermark',
      'highWatermark',
      'lastStable',
      'lastStable',
    ]);
  });
});

describe('conflicts', () => {
  const conflictsOf = (...rules: MappingRule[]) =>
    mappingConflicts(rules, (index) => `rule ${index}`).map(
      ({ index, key, message }) => `${index} ${key}: ${message}`,
    );

  it.each([
    ['none', [STATE, TELEMETRY, ALARM, DOTTED], []],
    [
      'a wildcard within a level',
      [mappingRule({ match: 'a+/b' })],
      ['0 match: + and # must each occupy a whole level, and # must be last'],
    ],
    [
      '# in front',
      [mappingRule({ match: '#/b' })],
      ['0 match: + and # must each occupy a whole level, and # must be last'],
    ],
    [
      'a capture within a level',
      [mappingRule({ match: 'a/x{b}' })],
      [
        '0 match: invalid capture "x{b}": {name} must occupy a whole level and use only letters, digits and _',
      ],
    ],
    ['a capture twice', [mappingRule({ match: '{a}/{a}' })], ['0 match: duplicate capture {a}']],
    [
      'a reserved capture name',
      [mappingRule({ match: '{clientId}/a' })],
      ['0 match: {clientId} is reserved for templates'],
    ],
    ['a system topic', [mappingRule({ match: '$SYS/#' })], ['0 match: "$SYS" is reserved']],
    [
      'an unknown capture',
      [mappingRule({ match: 'a/{b}', topic: 't-{c}' })],
      ['0 topic: {c} is not captured by match'],
    ],
    [
      'an unknown capture in the key',
      [mappingRule({ match: 'a/{b}', key: '{c}' })],
      ['0 key: {c} is not captured by match'],
    ],
    [
      'the client in the topic',
      [mappingRule({ match: 'a', topic: '{clientId}' })],
      ['0 topic: {clientId} is allowed only in key'],
    ],
    ['a brace alone', [mappingRule({ match: 'a', topic: 't{' })], ['0 topic: unmatched {']],
    [
      'an illegal name',
      [mappingRule({ match: 'a', topic: 'a b' })],
      ['0 topic: "a b" is not a valid topic name'],
    ],
    [
      'a reserved name',
      [mappingRule({ match: 'a', topic: '__a' })],
      ['0 topic: names starting with __ are reserved'],
    ],
    [
      'a preset and a topic',
      [mappingRule({ match: '#', preset: 'dotted', topic: 'a' })],
      ['0 topic: cannot be combined with preset "dotted"'],
    ],
    [
      'adjacent captures',
      [mappingRule({ match: '{a}/{b}', topic: '{a}{b}' })],
      ['0 topic: {a} needs a delimiter for reverse mapping'],
    ],
    [
      'the escape character as delimiter',
      [mappingRule({ match: '{a}/{b}', topic: '{a}_{b}' })],
      ['0 topic: {a} needs a delimiter for reverse mapping'],
    ],
    [
      'an ambiguous delimiter on an inbound-only rule',
      [mappingRule({ match: '{a}/{b}', topic: '{a}_{b}', direction: 'in' })],
      [],
    ],
    [
      'a rule shadowed by a broader one',
      [DOTTED, STATE],
      ['1 match: "device/{id}/state" is unreachable: rule 0 comes first and matches all of its topics'],
    ],
    [
      'the same rule twice',
      [STATE, STATE],
      ['1 match: "device/{id}/state" is unreachable: rule 0 comes first and matches all of its topics'],
    ],
    [
      'two topics under one key',
      [STATE, mappingRule({ match: 'sensor/{id}/state', topic: 'states', key: '{id}' })],
      ['1 topic: ambiguous reverse mapping: this rule and rule 0 can produce the same Kafka topic and key'],
    ],
    [
      'two topics under keys that differ',
      [STATE, mappingRule({ match: 'sensor/{id}/state', topic: 'states', key: 's/{id}' })],
      [],
    ],
    [
      'two patterns in different Kafka topics',
      [STATE, mappingRule({ match: 'sensor/{id}/state', topic: 's.{id}.x', key: '{id}' })],
      [],
    ],
    [
      'the same key on an inbound-only rule',
      [STATE, mappingRule({ match: 'sensor/{id}/state', topic: 'states', key: '{id}', direction: 'in' })],
      [],
    ],
    [
      'the same Kafka topic, keyed by full MQTT topic',
      [mappingRule({ match: 'a/{x}', topic: 't' }), mappingRule({ match: 'b/{x}', topic: 't' })],
      [],
    ],
  ] as const)('%s', (_label, rules, lines) => {
    expect(conflictsOf(...rules)).toEqual(lines);
  });
});

it('does not apply replaced rules to a record that reuses a truncated offset in a later epoch', () => {
  const rules = [mappingRule({ match: 'valves/{id}', topic: 'commands', key: '{id}' })];
  const history = [{ rules, endOffsets: { t: [10] }, leaderEpochs: { t: [3] } }];
  const name = new Mappings({ history }).createTopicName('commands', { topicId: 't', partition: 0 });
  const hasRule = (offset, batchLeaderEpoch) =>
    name.onArrival({ offset, batchLeaderEpoch }).reverseMapping !== undefined;
  expect([hasRule(9, 3), hasRule(10, 3), hasRule(9, 4)]).toEqual([true, false, false]);
});

it.each([
  ['meters/#', false],
  ['+/power', false],
  ['pumps/#', true],
])(
  'lets delivery skip a record only if the rule for %s cannot make its key a redirect',
  (match, isSkipped) => {
    const name = new Mappings({ rules: [mappingRule({ match, topic: 'other' })] }).createTopicName('meters');
    const bytes = Buffer.from('meters/power');
    const record = { attributeCount: 0, headerCount: 0, bytes, keyStart: 0, keyEnd: bytes.length };
    expect(name.isFirstLevelOf(record)).toBe(isSkipped);
  },
);
