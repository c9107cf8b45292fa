// Counts or cancels the delayed messages on devices' topics. Only the leader of the delay topic knows them.

import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type { DelayedMessage } from '../../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { mqttTopicOf } from '../../features/delayed/kafka-target.ts';
import { DeviceFilters } from '../../hub/erasures/device-filters.ts';
import type { AdminTarget } from '../http/target.ts';
import { type HistoryScope, historyFilters } from './history-filters.ts';

export const DELAYED_OF_DEVICES_METHOD = 'admin/delayed-of-devices';
const LEADER_TIMEOUT_MS = 60_000;
const PAGE_SIZE = 1000;

export interface DelayedRequest {
  readonly names: readonly string[];
  /** A scope counts the messages in it. */
  readonly action: HistoryScope | 'cancel-commands';
}

/** Returns a number for each name, or undefined if the queue is unavailable or some messages may remain. */
export async function delayedOfDevices(
  target: Pick<AdminTarget, 'hub'>,
  request: DelayedRequest,
): Promise<number[] | undefined> {
  const { topics, cluster } = target.hub;
  if (request.names.length === 0 || topics.get(DELAY_TOPIC) === undefined) return request.names.map(() => 0);
  const leader = cluster.leaderOf(DELAY_TOPIC, 0);
  if (cluster.multiNode === undefined || leader === cluster.nodeId)
    return serveDelayedOfDevices(target, request);
  if (leader < 0) return undefined;
  const result = await cluster.multiNode.peers.request<DelayedRequest, number[] | undefined>(
    leader,
    DELAYED_OF_DEVICES_METHOD,
    request,
    LEADER_TIMEOUT_MS,
  );
  return result.failed === undefined ? result.reply : undefined;
}

export async function serveDelayedOfDevices(
  target: Pick<AdminTarget, 'hub'>,
  { names, action }: DelayedRequest,
): Promise<number[] | undefined> {
  const { hub } = target;
  const queue = hub.delays?.queue;
  if (queue?.summary() === undefined) return undefined;
  const filters =
    action !== 'cancel-commands'
      ? historyFilters(hub, names, action)
      : new DeviceFilters(names, deviceTopicsOf(hub.settings).templates.commands);
  const counts = new Map(names.map((name) => [name, 0]));
  const devicesById = new Map<string, string[]>();
  const matches = ({ id }: { readonly id: string }, message: DelayedMessage): boolean => {
    const devices = filters.devicesOf(mqttTopicOf(hub, message));
    if (devices.length > 0) devicesById.set(id, devices);
    return devices.length > 0;
  };
  let after: string | undefined;
  do {
    const page = await queue.list({ after, limit: PAGE_SIZE, matches }).catch(() => undefined);
    if (page === undefined) return undefined;
    if (action === 'cancel-commands') {
      const outcomes = await Promise.all(page.items.map(({ id }) => queue.cancel(id).catch(() => 'failed')));
      if (outcomes.some((outcome) => outcome !== 'cancelled' && outcome !== 'not-found')) return undefined;
    }
    for (const name of page.items.flatMap(({ id }) => devicesById.get(id)!))
      counts.set(name, counts.get(name)! + 1);
    devicesById.clear();
    after = page.next;
  } while (after !== undefined);
  return [...counts.values()];
}
