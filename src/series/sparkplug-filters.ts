// A Sparkplug series is named after its data topic, but also depends on the messages of other topics.
import { ALL_FIELDS, parseField } from './fields.ts';
import type { Selection } from './query.ts';

/** After the message type, a filter has at most the levels of the node, the device and `#`. */
const LEVELS_FROM_TYPE_MAX = 4;

/** The members of a decoded payload that can hold a reading. */
const MEMBERS: readonly (string | undefined)[] = ['values', 'metrics', 'seq', 'timestamp', 'uuid'];

export function mayBeSparkplugField(field: string): boolean {
  return field === ALL_FIELDS || MEMBERS.includes(parseField(field)?.[0]);
}

/** The filters of the messages that the selected series depend on. The same array if they need no others. */
export function sourceFilters({ filters, part }: Selection): readonly string[] {
  if (part === 'others') return filters;
  const kinds = part === 'states' ? ['BIRTH', 'DEATH'] : ['BIRTH'];
  const added: string[] = [];
  for (const levels of filters.map((filter) => filter.split('/')))
    for (let at = Math.max(2, levels.length - LEVELS_FROM_TYPE_MAX); at < levels.length - 1; at++) {
      const owner = /^([ND])DATA$/.exec(levels[at]!)?.[1];
      if (owner === undefined) continue;
      for (const kind of kinds) {
        added.push(levels.with(at, owner + kind).join('/'));
        if (part === 'states')
          added.push(
            levels
              .slice(0, at + 2)
              .with(at, `N${kind}`)
              .join('/'),
          );
      }
    }
  return added.length === 0 ? filters : [...new Set([...filters, ...added])];
}
