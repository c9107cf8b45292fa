// How long a message has been in the log.
import { EARLIEST_MS, messageTimeMs } from '../../../../storage/base/wall-time.ts';
import type { Clock, Hub } from '../../../port/index.ts';
import type { MessageView } from './message-view.ts';

/** A bridged message's time may be wrong by this much, for the sake of exact timestamps between hubs with good clocks. */
export const BRIDGE_TOLERANCE_MS = 10_000;

/** Dates a message that crosses a bridge. */
export interface KeptTime {
  /** By the source's clock. */
  readonly timeMs?: number | undefined;
  /** How long it has waited at the source, from which the target can tell that `timeMs` is wrong. */
  readonly waitedMs?: number | undefined;
}

/** Whether the record's timestamp is a time of its writer's choice. An MQTT client states that in a user property instead. */
export function hasOwnTime({ arrivals }: Hub, { clientId, arrivalStamp, timestampMs }: MessageView): boolean {
  return (
    clientId === undefined && Math.abs(arrivals.timeOf(arrivalStamp) - timestampMs) > BRIDGE_TOLERANCE_MS
  );
}

/**
 * A live message keeps no time, because its target's clock is usually the better one.
 * @param isOwnTime see {@link hasOwnTime}. Such a time tells nothing about the wait.
 */
export function keptTime(clock: Clock, timestampMs: number, isOwnTime = false): KeptTime | undefined {
  const timeMs = Math.round(messageTimeMs(clock, timestampMs));
  const nowMs = clock.now();
  const elapsedMs = clock.guard === undefined ? nowMs - timeMs : clock.guard.elapsedMs(timestampMs);
  const waitedMs = isOwnTime || elapsedMs === undefined ? undefined : Math.round(elapsedMs);
  if ((waitedMs ?? nowMs - timeMs) <= BRIDGE_TOLERANCE_MS) return undefined;
  return { timeMs: nowMs >= EARLIEST_MS ? timeMs : undefined, waitedMs };
}

/** The time from which `mqtt.queue_age_max` counts. A Kafka producer chooses its timestamps, so they count only where a record has no stamp. */
export function arrivalMs(
  { arrivals }: Hub,
  { stamp, message }: { readonly stamp: number; readonly message: MessageView },
): number {
  return stamp === 0 || message.clientId !== undefined ? message.receivedAtMs : arrivals.timeOf(stamp);
}
