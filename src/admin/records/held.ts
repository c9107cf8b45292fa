// An open transaction hides the later records of its partitions from readers of committed records.
import * as z from 'zod';
import type { Hub, Partition, Principal, Visibility } from '../../../protocols/port/index.ts';
import { partitionsOf } from './mqtt-topic.ts';

export const heldBackSchema = z
  .literal(true)
  .optional()
  .meta({ description: 'Present if an open transaction holds later records back.' });

export function isHeld(partition: Partition, upTo: Visibility): boolean {
  return upTo === 'lastStable' && partition.lastStableOffset < partition.highWatermark;
}

/** The value of `isHeldBack` for MQTT filters. It ignores the Kafka topics that the caller may not describe. */
export function heldBackFor(hub: Hub, principal: Principal, filters: readonly string[]): true | undefined {
  const isHeldBack = partitionsOf(hub, filters).some(
    (partition) =>
      isHeld(partition, 'lastStable') && hub.access.allows(principal, 'describe', 'topic', partition.topic),
  );
  return isHeldBack || undefined;
}
