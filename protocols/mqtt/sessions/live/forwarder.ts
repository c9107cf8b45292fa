// The ways in which the local session of a bridge differs from other sessions.
import type { DropListener } from '../outcomes/outcome.ts';

export interface Forwarder extends DropListener {
  /** QoS 0 messages are queued and delivered at QoS 1. */
  readonly storeAndForward: boolean;
  /** The maximum on the remote connection. It replaces the QoS 1 of the stored subscriptions. */
  qosMax: 1 | 2;
  /** That of the stored session, which sets it before it restores its cursors. */
  interruptedStamp?: number | undefined;
  /** Called for each message that is sent at QoS 0. It is lost if the connection ends before the bridge reads it. */
  onSentAtQos0(): void;
  /** Called when deleted records may have held messages. */
  onUnknownLoss(): void;
}
