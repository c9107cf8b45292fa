// Minimal escaping and downlink rules.
import { fc, test } from '@fast-check/vitest';
import { expect, it } from 'vitest';
import { mappingConflicts } from '../../../protocols/mapping/conflicts.ts';
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import { kafkaTopicsOf, mapsTo } from '../../../protocols/mapping/overlap.ts';
import { filterPattern, rulesReaching } from '../../../protocols/mapping/reach.ts';
import { RecordTopic } from '../../../protocols/mapping/record-topic.ts';
import type { MappingRule } from '../../../protocols/mapping/rule.ts';
import { accessOf, allow, ann, deny } from '../../src/security/rules/rule-fixture.ts';
import { mappingRule } from './rule-fixture.ts';

const minimal = (fields: Partial<MappingRule>) =>
  mappingRule({ match: 'p/{h}/{l}', escape: 'minimal', ...fields });
const HALLS = minimal({ topic: 'hall_{h}_line_{l}' });
const UPLINK = mappingRule({ match: '#', topic: 'uplink' });
const DOWNLINK = mappingRule({ match: '#', topic: 'downlink', direction: 'out', qos: 2 });

function deliveryOf(rules: MappingRule[], kafkaTopic: string, key: string | null) {
  const mappings = new Mappings({ rules });
  return new RecordTopic(mappings)
    .readUnstored(mappings.createTopicName(kafkaTopic), key === null ? null : Buffer.from(key))
    .describe(kafkaTopic);
}

it.each([
  [minimal({ topic: 'telemetry-{h}' }), 'p/hall_01/x', 'telemetry-hall_01'],
  [minimal({ topic: '{h}-{l}' }), 'p/a-b/c d', 'a-b-c_20d'],
  [minimal({ preset: 'dotted' }), 'p/v1.2/a_01', 'p.v1.2.a_01'],
  [HALLS, 'p/01/02', 'hall_01_line_02'],
])('keeps legal characters (%#)', (rule, mqttTopic, name) => {
  expect(mappingConflicts([rule], String)).toEqual([]);
  expect(new Mappings({ rules: [rule] }).map(mqttTopic).kafkaTopic).toBe(name);
});

it('reverses an ambiguous name only with a key', () => {
  const name = 'hall_a_line_b_line_c';
  expect(deliveryOf([HALLS], name, null).by).toBe('name');
  expect(deliveryOf([HALLS], name, 'p/x/y').by).toBe('name');
  expect(deliveryOf([{ ...HALLS, key: '{l}' }], name, 'c').messageTopic).toBe('p/a_line_b/c');
  expect(deliveryOf([HALLS], 'hall_a_20_line_1', null).messageTopic).toBe('p/a_20/1');
});

const level = fc
  .array(fc.constantFrom('a', '_', '_line_', '20', '.', ' ', 'ö'), { maxLength: 4 })
  .map((parts) => parts.join(''));
const anyRule = fc.constantFrom(
  HALLS,
  minimal({ topic: 't{h}{l}{h}', key: '{h}/{l}' }),
  minimal({ topic: '{mqttTopic}' }),
  minimal({ preset: 'dotted' }),
);

test.prop([anyRule, level, level], { seed: 1, numRuns: 200 })(
  'finds and reverses every minimally escaped name',
  (rule, hall, line) => {
    const mappings = new Mappings({ rules: [rule] });
    const mqttTopic = `p/${hall}/${line}`;
    const mapped = mappings.map(mqttTopic);
    const { kafkaTopic } = mapped;
    expect(deliveryOf([rule], kafkaTopic, mapped.keyOf('')).messageTopic).toBe(mqttTopic);
    for (const filter of [mqttTopic, `p/${hall}/#`, `+/+/${line}`].map(filterPattern)) {
      expect(mapsTo(kafkaTopic, filter, mappings.rules)).toBe(true);
      expect(rulesReaching(filter, kafkaTopic, mappings.rules)).toContain(0);
    }
    expect(mapsTo(kafkaTopic, filterPattern('p/other/+'), mappings.rules)).toBe(false);
  },
);

it('accepts a covered rule only as a downlink with its own topic', () => {
  expect(mappingConflicts([UPLINK, DOWNLINK], String)).toEqual([]);
  for (const rules of [
    [DOWNLINK, UPLINK],
    [UPLINK, { ...DOWNLINK, topic: 'uplink' }],
    [UPLINK, DOWNLINK, DOWNLINK],
  ])
    expect(mappingConflicts(rules, String)).toMatchObject([
      { message: expect.stringContaining('unreachable') },
    ]);
});

it('delivers by the downlink rule, and shows its topic to the access rules', () => {
  expect(deliveryOf([UPLINK, DOWNLINK], 'downlink', 'a/b')).toMatchObject({
    messageTopic: 'a/b',
    rule: 1,
    qos: 2,
  });
  const { rules } = new Mappings({ rules: [UPLINK, DOWNLINK] });
  expect(mapsTo('downlink', filterPattern('a/#'), rules)).toBe(true);
  expect(kafkaTopicsOf(filterPattern('a/#'), rules)).toEqual(['uplink', 'a', 'downlink']);
});

it('lets the writer of a downlink topic address every MQTT topic that no rule denies', () => {
  const rules = [allow('write', 'topic', 'downlink'), deny('write', 'mqtt', 'door/#')];
  const guard = accessOf(rules, [UPLINK, DOWNLINK]).recordGuard(ann, 'downlink')!;
  expect(guard.forbiddenTopic(Buffer.from('pump/1'), [])).toBeUndefined();
  expect(guard.forbiddenTopic(Buffer.from('door/1'), [])).toBe('door/1');
});
