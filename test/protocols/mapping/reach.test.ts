// A filter must read every Kafka topic that can hold a matching message.
import { fc, test } from '@fast-check/vitest';
import { describe, expect, it } from 'vitest';
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import { filterPattern, rulesReaching } from '../../../protocols/mapping/reach.ts';
import type { MappingRule } from '../../../protocols/mapping/rule.ts';
import { naiveMatches } from '../mqtt/sessions/subscriptions/naive-matcher.ts';
import { mappingRule } from './rule-fixture.ts';

const RULES: readonly MappingRule[] = [
  mappingRule({ match: 'a/{x}/b', topic: 'of-{x}' }),
  mappingRule({ match: 'b/+/#', topic: 'bees', direction: 'in' }),
  mappingRule({ match: 'a/{x}/{y}/#', topic: '{x}.{y}' }),
  mappingRule({ match: 'c/#', preset: 'dotted' }),
  mappingRule({ match: '+/c' }),
];

function reached(filter: string, kafkaTopic: string, rules = RULES): readonly number[] {
  return rulesReaching(filterPattern(filter), kafkaTopic, new Mappings({ rules }).rules);
}

const level = fc.constantFrom('a', 'b', 'c', 'd', '');
const topic = fc.array(level, { minLength: 1, maxLength: 4 }).map((levels) => levels.join('/'));
const filter = fc
  .tuple(fc.array(fc.oneof(level, fc.constant('+')), { maxLength: 4 }), fc.boolean())
  .map(([levels, endsWithHash]) =>
    [...levels, ...(endsWithHash || levels.length === 0 ? ['#'] : [])].join('/'),
  )
  .filter((text) => text !== '');

describe('a filter', () => {
  test.prop([topic.filter((text) => text !== ''), filter])(
    'reads the topic of every message that it matches',
    (text, topicFilter) => {
      fc.pre(naiveMatches(topicFilter, text));
      const mappings = new Mappings({ rules: RULES });
      const { rule, kafkaTopic } = mappings.map(text);
      fc.pre(kafkaTopic !== '__mqtt_overflow' && rule?.rule.direction !== 'in');
      // Two leading empty levels reach the same Kafka topics as one.
      fc.pre(!text.startsWith('//'));
      const index = rule === undefined ? -1 : mappings.rules.indexOf(rule);
      expect(reached(topicFilter, kafkaTopic)).toContain(index);
    },
  );

  it.each([
    ['a/1/b', 'of-1', [0]],
    ['a/1/b', 'of-2', []],
    ['a/1/#', 'of-1', [0]],
    ['a/1/b/#', '1.b', [2]],
    ['b/1/2', 'bees', []],
    ['c/1', 'c.1', [3]],
    ['c/1', 'c.2', []],
    ['d/#', 'd', [-1, 4]],
    ['#', 'anything', [-1, 4]],
    ['#', 'of-1', [-1, 0, 4]],
  ])('%s reads %s by rules %j', (topicFilter, kafkaTopic, rules) => {
    expect([...reached(topicFilter, kafkaTopic)].sort()).toEqual([...rules].sort());
  });
});
