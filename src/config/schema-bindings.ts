// The schema, validation and resolution of `[[schema_binding]]`.
import * as z from 'zod';
import { kafkaTopicsOf, mapsTo } from '../../protocols/mapping/overlap.ts';
import { covers } from '../../protocols/mapping/pattern.ts';
import { filterPattern } from '../../protocols/mapping/reach.ts';
import { compileRules, type MappingRule, ruleProblems } from '../../protocols/mapping/rule.ts';
import { isTopicFilter } from '../../protocols/mapping/topic-filter.ts';
import type { SchemaBinding } from '../../protocols/port/index.ts';
import type { Indexed, RuleViolation } from './rule-violation.ts';

export const schemaBindingSchema = z.strictObject({
  mqtt: z.string().min(1).max(1024).meta({
    description:
      'MQTT topic filter, such as `plant/+/temp`. The first matching binding [selects the subject](../guides/schemas.md#bindings) of a message.',
  }),
  subject: z
    .string()
    .regex(/^[^\p{Cc}]{1,255}$/u, 'must be 1 to 255 characters without control characters')
    .meta({ description: 'The subject whose versions the messages must match.' }),
  message: z.string().min(1).max(1024).optional().meta({
    description:
      "The Protobuf message type, such as `Reading`. Unset: a plain value is the schema's first message.",
  }),
});

type ValidatedBinding = z.output<typeof schemaBindingSchema>;

export interface SchemaBindingsConfig {
  readonly bindings: readonly SchemaBinding[];
  /** Determine which Kafka topics a binding applies to. */
  readonly mappings: readonly MappingRule[];
}

export function resolveSchemaBindings(
  bindings: readonly ValidatedBinding[],
  mappings: readonly MappingRule[],
): SchemaBindingsConfig {
  const rules = compileRules(mappings);
  return {
    mappings,
    bindings: bindings.map(({ mqtt, subject, message }) => {
      const [topic] = kafkaTopicsOf(filterPattern(mqtt), rules) ?? [];
      return { mqtt, subject, ...(message && { message }), ...(topic && { topic }) };
    }),
  };
}

/** A name that no rule produces unless it can produce every name. */
const UNRELATED_TOPIC = 'unrelated-topic';

export function* schemaBindingRules(
  bindings: readonly Indexed<ValidatedBinding>[],
  mappings: readonly MappingRule[],
): Generator<RuleViolation> {
  if (bindings.length === 0 || mappings.some((rule) => ruleProblems(rule).length > 0)) return;
  const rules = compileRules(mappings);
  const valid = bindings.filter(({ value }) => isTopicFilter(value.mqtt));
  for (const { index, value } of bindings) {
    const path = ['schema_binding', index, 'mqtt'];
    const filter = filterPattern(value.mqtt);
    const earlier = valid.find(
      (other) => other.index < index && covers(filterPattern(other.value.mqtt), filter),
    );
    if (!isTopicFilter(value.mqtt))
      yield { path, message: 'is not a valid MQTT topic filter', hint: 'for example "plant/+/temp"' };
    else if (earlier !== undefined)
      yield {
        path,
        message: `never applies, because "${earlier.value.mqtt}" comes first`,
        hint: 'put the narrower binding first',
      };
    // Such a binding would turn validation on in every topic.
    else if (mapsTo(UNRELATED_TOPIC, filter, rules))
      yield {
        path,
        message: 'matches messages of any Kafka topic',
        hint: `start it with a fixed level, or add a [[mapping]] with match = ${JSON.stringify(value.mqtt)} and a topic`,
      };
  }
}
