// The time from which `mqtt.queue_age_max` counts.
import type { Hub } from '../../port/index.ts';
import type { MessageView } from './message-view.ts';

/** A Kafka producer chooses its timestamps, so they count only where a record has no stamp. */
export function arrivalMs(
  { arrivals }: Hub,
  { stamp, message }: { readonly stamp: number; readonly message: MessageView },
): number {
  return stamp === 0 || message.clientId !== undefined ? message.receivedAtMs : arrivals.timeOf(stamp);
}
