// Names the topics in which `<topic>-value` checks the messages that match no `[[schema_binding]]`.
import { mapsTo } from '../../../protocols/mapping/overlap.ts';
import { filterPattern } from '../../../protocols/mapping/reach.ts';
import { compileRules } from '../../../protocols/mapping/rule.ts';
import { VALIDATION_CONFIG } from '../../config/definitions/topic-configs.ts';
import type { LoadedConfig } from '../../config/load.ts';
import { type ConfigIssue, sourceOf } from '../../config/sources.ts';

interface BoundTopic {
  /** A quoted name, or a description if the name depends on a wildcard. */
  readonly label: string;
  readonly bindingIndex: number;
  /** Undefined if the file leaves it open, so that the topic may have been configured at run time. */
  readonly isValidated: boolean | undefined;
}

export function unboundWarnings(config: LoadedConfig): ConfigIssue[] {
  return boundTopics(config)
    .filter(({ isValidated }) => isValidated === true)
    .map(({ label, bindingIndex }) => ({
      source: sourceOf(config.raw, ['schema_binding', bindingIndex]),
      key: 'schema_binding',
      message: `in ${label}, messages and wills that match no binding must match the subject <topic>-value, if it exists`,
      hint: `to leave them unchecked, turn off ${VALIDATION_CONFIG}; bindings do not need it`,
    }));
}

/** A line for the topics that only the running hub can decide; empty if there are none. */
export function unboundNote(config: LoadedConfig): string {
  const labels = boundTopics(config).flatMap(({ label, isValidated }) =>
    isValidated === undefined ? [label] : [],
  );
  if (labels.length === 0) return '';
  return `note: if ${VALIDATION_CONFIG} is on for ${labels.join(' or ')}, messages that match no binding must match <topic>-value. "polylog topics validation" lists the subjects in use.\n`;
}

function boundTopics({ broker: { topics, declaredTopics } }: LoadedConfig): BoundTopic[] {
  const { bindings = [], mappings = [] } = topics.schemaBindings ?? {};
  const rules = compileRules(mappings);
  const found = new Map<string, BoundTopic>();
  for (const [bindingIndex, { mqtt, topic }] of bindings.entries()) {
    const add = (label: string, own?: string): void => {
      const value = own ?? topics.config[VALIDATION_CONFIG];
      const isValidated = value === undefined ? undefined : value.trim().toLowerCase() === 'true';
      if (!found.has(label)) found.set(label, { label, bindingIndex, isValidated });
    };
    const pattern = filterPattern(mqtt);
    for (const { name, config } of declaredTopics)
      if (mapsTo(name, pattern, rules)) add(`topic "${name}"`, config[VALIDATION_CONFIG]);
    add(topic === undefined ? `the topics of "${mqtt}"` : `topic "${topic}"`);
  }
  return [...found.values()];
}
