// The MQTT topics of the devices of `polylog devices add`, from the templates of `[device_topics]`.
import type { DeviceRole, DeviceTemplates, HubSettings } from '../port/index.ts';
import { intersects, type Pattern } from './pattern.ts';
import { coversFilter, filterPattern } from './reach.ts';
import { isTopicName, levelAt, matchesAny, matchesFilter } from './topic-filter.ts';

export const NAME_LEVEL = '{user}';

export const ALL = '@all';

export const DEFAULT_TEMPLATES: DeviceTemplates = {
  readings: ['readings/{user}/#'],
  status: ['status/{user}/#'],
  commands: ['commands/{user}/#'],
  broadcasts: ['commands/@all/#'],
};

/** No device's name starts with "@", so a group takes the place of a name in the command templates. */
export type CommandTarget =
  | { readonly kind: 'device'; readonly name: string }
  /** `name` is without the "@". */
  | { readonly kind: 'group'; readonly name: string }
  | { readonly kind: 'all' };

export class DeviceTopics {
  readonly templates: DeviceTemplates;
  /** The filters for the commands of every device and group, and for the broadcasts. */
  readonly allCommandFilters: readonly string[];
  readonly #commandPatterns: readonly Pattern[];
  /** The position of the name in each command template. */
  readonly #nameLevels: readonly number[];

  /** @param templates must have passed `templateProblems` */
  constructor(templates: DeviceTemplates) {
    this.templates = templates;
    this.allCommandFilters = this.commandFilters('+');
    this.#commandPatterns = this.allCommandFilters.map(filterPattern);
    this.#nameLevels = templates.commands.map((template) => template.split('/').indexOf(NAME_LEVEL));
  }

  /** @param name a device's name, "@" and a group's name, or "+" for every name */
  filters(role: DeviceRole, name: string): string[] {
    return this.templates[role].map((template) => fillName(template, name));
  }

  /** The filters of the topics that belong to one device. */
  ownFilters(name: string): string[] {
    return (['readings', 'status', 'commands'] as const).flatMap((role) => this.filters(role, name));
  }

  /** The filters of the messages that wait for a device: its own commands, and then the broadcasts. */
  commandFilters(name: string): string[] {
    return [...this.filters('commands', name), ...this.templates.broadcasts];
  }

  /** Whether the topic is a broadcast, or a command to any device or group. */
  isCommand(topic: string): boolean {
    return matchesAny(this.allCommandFilters, topic);
  }

  /** The name of a command's device, `@GROUP` or `@all`. Undefined if the topic is not that of a command. */
  targetOf(topic: string): string | undefined {
    if (matchesAny(this.templates.broadcasts, topic)) return ALL;
    for (let index = 0; index < this.#nameLevels.length; index++)
      if (matchesFilter(this.allCommandFilters[index]!, topic))
        return levelAt(topic, this.#nameLevels[index]!);
    return undefined;
  }

  /** Whether a subscription with this filter can receive a topic for which {@link isCommand} holds. */
  mayMatchCommands(filter: string): boolean {
    const pattern = filterPattern(filter);
    return this.#commandPatterns.some((commands) => intersects(commands, pattern));
  }

  /** Whether `ignored_denials` covers a topic or filter that the device was denied. */
  ignoresDenial(name: string, filter: string): boolean {
    const { ignoredDenials = [] } = this.templates;
    return ignoredDenials.some((each) => coversFilter(fillName(each, name), filter));
  }

  /** The filters that the topic of a command to the target must match. */
  targetFilters(target: CommandTarget): readonly string[] {
    return target.kind === 'all' ? this.templates.broadcasts : this.filters('commands', levelOf(target));
  }

  /**
   * The MQTT topic of a command. Undefined if it would match none of {@link targetFilters}.
   *
   * @param subtopic the levels after the name, or after the fixed start of a template. Without it, only the first template counts.
   */
  commandTopic(target: CommandTarget, subtopic = ''): string | undefined {
    const filters = this.targetFilters(target);
    if (subtopic === '') return filters[0] === undefined ? undefined : baseTopicOf(filters[0]);
    const afterName =
      target.kind === 'all'
        ? []
        : this.templates.commands.map((template) =>
            fillName(template.slice(0, template.indexOf(NAME_LEVEL) + NAME_LEVEL.length), levelOf(target)),
          );
    const afterStart = filters.map((filter) => filter.replace(/\/[+#].*/, ''));
    return [...afterName, ...afterStart]
      .map((start) => `${start}/${subtopic}`)
      .find((topic) => isTopicName(topic) && matchesAny(filters, topic));
  }
}

/** The only topic that a filter matches, or the parent of its `#`. Undefined if the filter has a `+`. */
export function baseTopicOf(filter: string): string | undefined {
  const topic = filter.replace(/\/#$/, '');
  return isTopicName(topic) ? topic : undefined;
}

export function fillName(template: string, name: string): string {
  return template.replace(NAME_LEVEL, () => name);
}

function levelOf({ kind, name }: Exclude<CommandTarget, { kind: 'all' }>): string {
  return kind === 'group' ? `@${name}` : name;
}

const compiled = new WeakMap<DeviceTemplates, DeviceTopics>();

/** A reload can change the templates, so call this for each use. It returns the same object until they change. */
export function deviceTopicsOf({
  deviceTemplates = DEFAULT_TEMPLATES,
}: Pick<HubSettings, 'deviceTemplates'>): DeviceTopics {
  let topics = compiled.get(deviceTemplates);
  if (topics === undefined) {
    topics = new DeviceTopics(deviceTemplates);
    compiled.set(deviceTemplates, topics);
  }
  return topics;
}
