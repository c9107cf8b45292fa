// How long a message has been in the log.
import { messageAgeMs } from '../../../storage/base/wall-time.ts';
import type { Clock, Hub } from '../../port/index.ts';
import type { MessageView } from './message-view.ts';

const LIVE_AGE_MAX_MS = 10_000;

/** Whether a bridged message keeps its time. A live one gets that of its target, whose clock is usually the better one. */
export function hasWaited(clock: Clock, timestampMs: number): boolean {
  return messageAgeMs(clock, timestampMs) > LIVE_AGE_MAX_MS;
}

/** The time from which `mqtt.queue_age_max` counts. A Kafka producer chooses its timestamps, so they count only where a record has no stamp. */
export function arrivalMs(
  { arrivals }: Hub,
  { stamp, message }: { readonly stamp: number; readonly message: MessageView },
): number {
  return stamp === 0 || message.clientId !== undefined ? message.receivedAtMs : arrivals.timeOf(stamp);
}
