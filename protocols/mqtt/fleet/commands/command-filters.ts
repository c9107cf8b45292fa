// The filters for which an added device's commands wait.

import { isDeleted } from '../../../access/principals.ts';
import { type DeviceTopics, deviceTopicsOf } from '../../../mapping/device-topics.ts';
import { filterOf, intersection } from '../../../mapping/pattern.ts';
import { filterPattern } from '../../../mapping/reach.ts';
import { matchesAny } from '../../../mapping/topic-filter.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import type { MqttOptions } from '../../options.ts';
import { isAddedDevice } from '../../sessions/live/added-device.ts';
import type { StoredSubscription } from '../../sessions/state-records/subscription-record.ts';

type Starts = StoredSubscription['starts'];

/** Further filters of a device do not outlast its session. They fit into one subscription record. */
export const QUEUE_FILTERS_MAX = 64;

/** The MQTT topics whose messages are commands. */
export class CommandTopics {
  readonly #filters: readonly string[];
  #lastTopic: string | undefined;
  #includesLast = false;

  constructor(filters: readonly string[]) {
    this.#filters = filters;
  }

  includes({ topicName }: { readonly topicName: string }): boolean {
    if (topicName !== this.#lastTopic) this.#includesLast = matchesAny(this.#filters, topicName);
    this.#lastTopic = topicName;
    return this.#includesLast;
  }

  /** The filters that match the commands among a filter's messages. */
  partsOf(filter: string): string[] {
    const pattern = filterPattern(filter);
    const parts = this.#filters.flatMap((each) => intersection(pattern, filterPattern(each)) ?? []);
    return [...new Set(parts.map(filterOf))];
  }
}

/** The filters that `devices add` prepares. */
export function baseFilters({ settings }: Hub, name: string): readonly string[] {
  return deviceTopicsOf(settings).commandFilters(name);
}

const sharedTopics = new WeakMap<DeviceTopics, CommandTopics>();

/** A group's topic has the form of a device's own. The access rules decide which of them the device may read. */
export function allCommandTopics({ settings }: Hub): CommandTopics {
  return sharedTopics.getOrInsertComputed(
    deviceTopicsOf(settings),
    ({ allCommandFilters }) => new CommandTopics(allCommandFilters),
  );
}

/** Whether `mqtt.keep_commands` applies to a session of this user. */
export function keepsCommands(hub: Hub, options: MqttOptions, clientId: string, user?: Principal): boolean {
  return options.keepCommands && isAddedDevice(hub, clientId, user);
}

/** The commands of a stored session. Those of a removed device were waiting too, so they are not dropped as `offline`. */
export function storedCommandTopics(
  hub: Hub,
  options: MqttOptions,
  clientId: string,
  owner?: Principal,
): CommandTopics | undefined {
  const wasRemoved = options.keepCommands && owner?.name === clientId && isDeleted(hub.users, owner);
  return wasRemoved || keepsCommands(hub, options, clientId, owner) ? allCommandTopics(hub) : undefined;
}

/** A subscription that makes commands wait, and never causes a delivery by itself. */
export function preparedSubscription(filter: string, starts: Starts = []): StoredSubscription {
  const options = { qos: 1, noLocal: false, retainAsPublished: false, identifier: 0 } as const;
  return { filter, ...options, starts, isPrepared: true };
}
