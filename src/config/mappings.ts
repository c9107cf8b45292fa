// The schema, validation and resolution of `[[mapping]]` rules.
import * as z from 'zod';
import { doubtfulRules, mappingConflicts } from '../../protocols/mapping/conflicts.ts';
import type { MappingRule } from '../../protocols/mapping/rule.ts';
import type { Indexed, RuleViolation } from './rule-violation.ts';

export const mappingSchema = z.strictObject({
  match: z.string().min(1).max(1024).optional().meta({
    description:
      'MQTT topic filter with optional named levels, such as `plant/{site}/+/telemetry/#`. The first matching rule applies. Required unless `preset` is set.',
  }),
  preset: z.enum(['dotted']).optional().meta({
    description: '`dotted` maps MQTT topic `a/b/c` to Kafka topic `a.b.c`. Replaces `topic`.',
  }),
  topic: z.string().min(1).max(1024).optional().meta({
    description:
      'Kafka topic template. May use `{mqttTopic}` and any `{name}` captured by `match`. Unset: the default mapping.',
  }),
  escape: z.enum(['reversible', 'minimal']).optional().meta({
    description:
      'How values are [escaped](../guides/mapping.md#escaping-and-collisions) in the Kafka topic name. `minimal` keeps every legal character. Unset: `reversible`.',
  }),
  key: z.string().max(1024).prefault('{mqttTopic}').meta({
    description: 'Record key template. May use `{name}`, `{mqttTopic}`, `{clientId}` and `{user}`.',
  }),
  qos: z
    .union([z.literal(0), z.literal(1), z.literal(2)])
    .prefault(1)
    .meta({
      description: 'Maximum QoS for delivering records written by Kafka clients.',
      form: '0, 1 or 2',
    }),
  retain: z.enum(['store', 'ignore']).prefault('store').meta({
    description: '`ignore` clears the retain flag of incoming messages.',
  }),
  direction: z.enum(['both', 'in', 'out']).prefault('both').meta({
    description:
      '`in`: publishes are stored but not delivered to MQTT subscribers. `out`: records are delivered but MQTT publishes are rejected.',
  }),
  isolation: z.enum(['read_committed', 'read_uncommitted']).prefault('read_committed').meta({
    description:
      '`read_uncommitted` delivers transactional records to subscribers without waiting for the commit.',
  }),
  replay: z.boolean().prefault(true).meta({
    description: 'Whether subscribers may replay stored messages.',
  }),
});

export type MappingConfig = MappingRule;

export type ValidatedMapping = z.output<typeof mappingSchema>;

/** A preset without `match` applies to all topics. */
export function resolveMapping({
  match,
  preset,
  topic,
  escape: escaping,
  ...settings
}: ValidatedMapping): MappingRule {
  return {
    match: match ?? '#',
    ...(preset === undefined ? {} : { preset }),
    ...(topic === undefined ? {} : { topic }),
    ...(escaping === 'minimal' && { escape: escaping }),
    ...settings,
  };
}

/** @param mappings must have passed {@link mappingRules} */
export function* mappingWarnings(mappings: readonly ValidatedMapping[]): Generator<RuleViolation> {
  for (const { index, key, ...warning } of doubtfulRules(mappings.map(resolveMapping)))
    yield { path: ['mapping', index, key], ...warning };
}

export function* mappingRules(mappings: readonly Indexed<ValidatedMapping>[]): Generator<RuleViolation> {
  const completeMappings = mappings.filter(
    ({ value }) => value.match !== undefined || value.preset !== undefined,
  );
  for (const { index, value } of mappings) {
    if (value.match !== undefined || value.preset !== undefined) continue;
    yield {
      path: ['mapping', index, 'match'],
      message: 'is missing',
      hint: 'set a topic filter such as "plant/{site}/#", or use a preset',
    };
  }
  const originalIndex = (position: number) => completeMappings[position]!.index;
  const rules = completeMappings.map(({ value }) => resolveMapping(value));
  const label = (position: number) => `mapping[${originalIndex(position)}] ("${rules[position]!.match}")`;
  for (const { index, key, message, hint } of mappingConflicts(rules, label)) {
    yield { path: ['mapping', originalIndex(index), key], message, ...(hint === undefined ? {} : { hint }) };
  }
}
