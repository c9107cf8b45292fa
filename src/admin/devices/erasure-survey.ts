// Searches the logs before an erasure. It counts the devices' records, and refuses an erasure that would leave some.
import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import { deviceTopicsOf, fillName } from '../../../protocols/mapping/device-topics.ts';
import { coversFilter } from '../../../protocols/mapping/reach.ts';
import { isSystemTopic, matchesAny } from '../../../protocols/mapping/topic-filter.ts';
import type { AccessRule, Hub, Partition, RecordCursor } from '../../../protocols/port/index.ts';
import { isConfinedCopy } from '../../../protocols/records/confined-copy.ts';
import { coversOperation } from '../../config/definitions/access-rule.ts';
import { originalTopics } from '../../erasure/record-selectors.ts';
import { erasedTemplates } from '../../erasure/scope.ts';
import { DeviceFilters } from '../../hub/erasures/device-filters.ts';
import { ownTemplates } from '../../hub/erasures/templates.ts';
import { widestLevels } from '../../security/rules/filter-index.ts';
import { LogScanner, requireCurrent } from '../commands/log-scan.ts';
import { AdminError } from '../http/errors.ts';
import type { AdminTarget } from '../http/target.ts';
import { publisherOf } from './publisher.ts';

const SEARCH_MS_MAX = 20_000;
const PARTIAL =
  'To erase only the known topics, add --partial ("partial": true in the API). Nothing was erased.';

export interface Survey {
  /** The number of records that the erasure covers, by device. */
  readonly records: ReadonlyMap<string, number>;
  /** False if the search ran out of time, or could not read a partition. */
  readonly isComplete: boolean;
}

export interface SurveyRequest {
  /** The result of `resourceOwner`. */
  readonly owner: string;
  readonly names: readonly string[];
  /** Allows the erasure to leave messages. */
  readonly isPartial: boolean;
}

/** @throws AdminError `conflict` if a device has, or may have, messages that its erasure would not cover */
export async function surveyErasure(
  { hub, messaging }: Pick<AdminTarget, 'hub' | 'messaging'>,
  { owner, names, isPartial }: SurveyRequest,
): Promise<Survey> {
  const finder = new LeftoverFinder(hub, names);
  const erased = new DeviceFilters(names, erasedTemplates(hub, names));
  const records = new Map(names.map((name) => [name, 0]));
  const erasedDevice = (topic: string): string | undefined => erased.devicesOf(topic)[0];
  const visit = (cursor: RecordCursor, { topic, partition }: Partition): void => {
    const { messageTopic } = hub.mapping.topicOf(cursor, topic, partition);
    const originals = isConfinedCopy(cursor) ? originalTopics(hub, cursor) : undefined;
    const name = erasedDevice(messageTopic) ?? originals?.map(erasedDevice).find(Boolean);
    if (name !== undefined) records.set(name, records.get(name)! + 1);
    else if (!isPartial && originals === undefined) finder.check(messageTopic, publisherOf(cursor));
  };
  const isComplete = await visitLogs(hub, owner, visit);
  if (isPartial) return { records, isComplete };
  if (finder.needsFullSearch) {
    // A retained message can outlast its record.
    const retained = messaging ? await messaging.devices.retainedTopics(['#']) : [];
    for (const topic of retained ?? []) if (erasedDevice(topic) === undefined) finder.check(topic, undefined);
    if (!isComplete || retained === undefined) throw finder.incompleteSearch();
  }
  return { records, isComplete };
}

/** Examines the messages that an erasure does not cover. */
class LeftoverFinder {
  readonly #names: ReadonlySet<string>;
  /** The devices whose topics neither `[device_topics]` nor a fleet defines. */
  readonly #undefined: ReadonlySet<string>;
  readonly #rules: readonly { readonly rule: string; readonly filters: DeviceFilters }[];
  /** The topics of any device, and the broadcasts. */
  readonly #fleetFilters: readonly string[];
  /** A device that the access rules do not confine to those topics. */
  readonly #unconfined: string | undefined;

  constructor(hub: Hub, names: readonly string[]) {
    const { settings, users } = hub;
    const { certain, ambiguous } = ownTemplates(hub);
    const isInFleet = (name: string): boolean =>
      users.devices.added.has(name) || users.devices.removed.has(name);
    this.#names = new Set(names);
    this.#undefined = new Set(settings.deviceTemplates ? [] : names.filter((name) => !isInFleet(name)));
    this.#rules = Array.from(ambiguous, ([template, rule]) => ({
      rule,
      filters: new DeviceFilters(names, [template]),
    }));
    this.#fleetFilters = [
      ...certain.map((template) => fillName(template, '+')),
      ...deviceTopicsOf(settings).templates.broadcasts,
    ];
    const writers = writersOutside(hub, this.#fleetFilters);
    const hasOnlyRules = (name: string): boolean =>
      isInFleet(name) || (users.get(name) !== undefined && !users.get(name)?.role);
    this.#unconfined = names.find(
      (name) =>
        !hub.access.enforced ||
        !hasOnlyRules(name) ||
        [name, ALL_DEVICES, '*'].some((user) => writers.has(user)),
    );
  }

  /** Whether only the messages themselves can show that the erasure covers everything. */
  get needsFullSearch(): boolean {
    return this.#undefined.size + this.#rules.length > 0 || this.#unconfined !== undefined;
  }

  /** @throws AdminError if the message is, or may be, that of one of the devices */
  check(topic: string, publisher: string | undefined): void {
    for (const { rule, filters } of this.#rules) {
      const [name] = filters.devicesOf(topic);
      if (name === undefined) continue;
      throw new AdminError(
        'conflict',
        `The rule for ${JSON.stringify(rule)} gives ${JSON.stringify(topic)} to the device ${JSON.stringify(name)}, but that topic could be someone else's. Narrow the rule, or add the device's topics to [device_topics]. ${PARTIAL}`,
      );
    }
    const name = publisher !== undefined && this.#names.has(publisher) ? publisher : this.#mentionedIn(topic);
    if (name === undefined || isSystemTopic(topic) || matchesAny(this.#fleetFilters, topic)) return;
    const levels = topic.split('/');
    const template = [...levels.slice(0, levels.indexOf(name)), '{user}', '#'].join('/');
    const advice = levels.includes(name)
      ? `Name its topics under [device_topics] in the configuration, such as readings = [${JSON.stringify(template)}], and reload.`
      : 'That topic lacks its name, so it can hold the messages of others too.';
    throw new AdminError(
      'conflict',
      `The hub cannot tell the topics of ${JSON.stringify(name)}, which has a message on ${JSON.stringify(topic)}. ${advice} ${PARTIAL}`,
    );
  }

  incompleteSearch(): AdminError {
    const [first] = this.#rules;
    const [name = this.#unconfined] = this.#undefined;
    const doubt = first
      ? `the topics of the rule for ${JSON.stringify(first.rule)} could be someone else's`
      : `${JSON.stringify(name)} may publish to other topics than those of [device_topics]`;
    return new AdminError(
      'conflict',
      `The hub could not search every partition, and ${doubt}. Name the devices' topics under [device_topics] in the configuration, and allow them no others. ${PARTIAL}`,
    );
  }

  #mentionedIn(topic: string): string | undefined {
    return this.#undefined.size === 0
      ? undefined
      : topic.split('/').find((level) => this.#undefined.has(level));
  }
}

/** The users of the rules that allow a publish which none of the filters matches. */
function writersOutside({ rules }: Hub, filters: readonly string[]): Set<string> {
  const isOutside = ({ kind, name }: AccessRule): boolean =>
    kind === 'mqtt'
      ? !filters.some((filter) => coversFilter(filter, widestLevels(name).join('/')))
      : kind === 'topic';
  const allowing = rules.list().filter((rule) => rule.effect === 'allow' && coversOperation(rule, 'write'));
  return new Set(allowing.filter(isOutside).map(({ user }) => user));
}

/** Resolves with whether it has visited every record. Rejects with the error that `visit` throws. */
async function visitLogs(
  hub: Hub,
  owner: string,
  visit: (cursor: RecordCursor, log: Partition) => void,
): Promise<boolean> {
  const scanner = new LogScanner(hub, owner);
  const deadline = hub.clock.setTimer(SEARCH_MS_MAX, () => scanner.cancel());
  // A busy log must not use up the time of all the others.
  const logs = hub.topics
    .list()
    .flatMap(({ internal, partitions }) => (internal ? [] : partitions))
    .sort((left, right) => left.byteSize - right.byteSize);
  let isComplete = true;
  try {
    for (const log of logs) {
      if (scanner.isExhausted) return false;
      try {
        await requireCurrent(hub, [log]);
        const end = log.highWatermark;
        const reached = await scanner.scan(log, log.logStartOffset, end, {
          needle: Buffer.alloc(0),
          query: undefined,
          visit(cursor) {
            visit(cursor, log);
            return false;
          },
        });
        isComplete &&= reached >= end;
      } catch (error) {
        if (!(error instanceof AdminError) || error.code === 'conflict') throw error;
        isComplete = false;
      }
    }
    return isComplete;
  } finally {
    deadline.cancel();
  }
}
