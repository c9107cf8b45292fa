// Tells whether a stored session has left a command behind.
import { matchesFilter } from '../../mapping/topic-filter.ts';
import type { PlainCommand } from '../../port/devices.ts';
import type { SessionContents } from '../sessions/persistence/session-store.ts';
import type { LogPosition } from '../sessions/state-records/log-positions.ts';
import { isSamePosition } from '../sessions/state-records/stamped-position.ts';

/** See `MqttDeviceAdmin.isPast`. */
export function isPast(
  { subscriptions, ended = [], cursors, inFlight = [], held = [] }: SessionContents,
  command: Omit<PlainCommand, 'stamp'>,
): boolean {
  const isLater = ({ topicId, partition, offset }: LogPosition) =>
    topicId === command.topicId && partition === command.partition && offset > command.offset;
  const matching = [...subscriptions, ...ended].filter(({ filter }) => matchesFilter(filter, command.topic));
  if (matching.length === 0 || [...inFlight, ...held].some((each) => isSamePosition(each, command)))
    return false;
  return cursors.some(isLater) || matching.every(({ starts }) => starts.some(isLater));
}
