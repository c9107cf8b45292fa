// How long a message has been in the log.
import { EARLIEST_MS, messageTimeMs } from '../../../../storage/base/wall-time.ts';
import type { Clock, Hub } from '../../../port/index.ts';
import type { MessageView } from './message-view.ts';

const LIVE_AGE_MAX_MS = 10_000;

/** The time that a bridged message keeps. A live one keeps none, because its target's clock is usually the better one. */
export function keptTimeMs(clock: Clock, timestampMs: number): number | undefined {
  const timeMs = Math.round(messageTimeMs(clock, timestampMs));
  const nowMs = clock.now();
  return nowMs - timeMs > LIVE_AGE_MAX_MS && nowMs >= EARLIEST_MS ? timeMs : undefined;
}

/** The time from which `mqtt.queue_age_max` counts. A Kafka producer chooses its timestamps, so they count only where a record has no stamp. */
export function arrivalMs(
  { arrivals }: Hub,
  { stamp, message }: { readonly stamp: number; readonly message: MessageView },
): number {
  return stamp === 0 || message.clientId !== undefined ? message.receivedAtMs : arrivals.timeOf(stamp);
}
