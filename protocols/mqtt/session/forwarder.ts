// The ways in which the local session of a bridge differs from other sessions.
import type { DropListener } from '../outcomes/outcome.ts';

export interface Forwarder extends DropListener {
  /** QoS 0 messages are queued and delivered at QoS 1, and messages carry their record's time. */
  readonly storeAndForward: boolean;
  /** Called for each message that is sent at QoS 0. It is lost if the connection ends before the bridge reads it. */
  onSentAtQos0(): void;
}
