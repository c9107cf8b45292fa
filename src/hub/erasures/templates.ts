// The topics that belong to a device, as templates with `{user}` in place of its name.
import { DEVICE_LEVEL } from '../../../protocols/access/customers.ts';
import { parseTemplates } from '../../../protocols/mapping/device-templates.ts';
import { deviceTopicsOf, fillName, NAME_LEVEL } from '../../../protocols/mapping/device-topics.ts';
import { intersects } from '../../../protocols/mapping/pattern.ts';
import { coversFilter } from '../../../protocols/mapping/reach.ts';
import type { Hub } from '../../../protocols/port/index.ts';
import { hasDeviceLevel, PLACEHOLDER } from '../../config/definitions/access-rule.ts';

export interface OwnTemplates {
  /** The templates of all rules with `{device}`. */
  readonly ofRules: readonly string[];
  /** The templates of `[device_topics]`, receipts and client events, and those of the unambiguous rules with `{device}`. */
  readonly certain: readonly string[];
  /** The rules with `{device}` whose topics could be someone else's, by template. */
  readonly ambiguous: ReadonlyMap<string, string>;
}

export function ownTemplates({ settings, rules }: Pick<Hub, 'settings' | 'rules'>): OwnTemplates {
  const { templates } = deviceTopicsOf(settings);
  const { receiptsTopic, clientEventsTopic } = settings;
  const named = [
    ...templates.readings,
    ...templates.status,
    ...templates.commands,
    ...(receiptsTopic === undefined ? [] : [`${receiptsTopic}/${NAME_LEVEL}`]),
    ...(clientEventsTopic === undefined ? [] : [`${clientEventsTopic}/${NAME_LEVEL}/#`]),
  ];
  const ofRules = new Map(
    rules
      .list()
      .filter(hasDeviceLevel)
      .map(({ name }) => [templateOfRule(name), name]),
  );
  const isNamed = (template: string): boolean =>
    named.some((each) => coversFilter(fillName(each, '\0'), fillName(template, '\0')));
  const ambiguous = new Map([...ofRules].filter(([template]) => !isNamed(template)));
  // No device's name starts with "@".
  const broadcasts = templates.broadcasts.filter((filter) => !/(^|\/)@/.test(filter));
  const all = parseTemplates({
    readings: [...named, ...ambiguous.keys()],
    status: [],
    commands: [],
    broadcasts,
  });
  const certain = new Set(named);
  for (const { text, pattern, nameDepth } of all) {
    if (!ambiguous.has(text) || !hasFixedStart(text)) continue;
    if (all.some((other) => other.nameDepth !== nameDepth && intersects(other.pattern, pattern))) continue;
    ambiguous.delete(text);
    certain.add(text);
  }
  return { ofRules: [...ofRules.keys()], certain: [...certain], ambiguous };
}

function templateOfRule(filter: string): string {
  const levelOf = (level: string): string => {
    if (level === DEVICE_LEVEL) return NAME_LEVEL;
    return PLACEHOLDER.test(level) ? '+' : level;
  };
  return filter.split('/').map(levelOf).join('/');
}

/** Any other template also matches the records of Kafka topics that have nothing to do with devices. */
function hasFixedStart(template: string): boolean {
  const first = template.split('/').find((level) => level !== '');
  return first !== '+' && first !== NAME_LEVEL;
}
