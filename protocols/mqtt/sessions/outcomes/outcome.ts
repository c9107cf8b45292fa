// The outcomes of a message for one client.
import type { MqttCounters } from '../../counters.ts';

export interface DropListener {
  /** Reports messages that the session gives up before they reach the bridge. A range has no `stamp`. */
  onDropped(reason: 'offline' | 'congested' | 'retention', count: number, stamp?: number): void;
}

interface Loss {
  readonly counter: Extract<keyof MqttCounters, `dropped${string}`>;
  /** The name under which a bridge counts it. */
  readonly bridgeReason?: Parameters<DropListener['onDropped']>[0];
  /** Absent if the loss is routine, or has a log event of its own. */
  readonly warning?: string;
}

const LOSS_TABLE = {
  refused: { counter: 'droppedRefused', warning: 'the client refused it' },
  expired: { counter: 'droppedExpired', warning: 'it expired before it could be sent' },
  offline: { counter: 'droppedOffline', bridgeReason: 'offline' },
  slow: {
    counter: 'droppedSlow',
    bridgeReason: 'congested',
    warning: 'the client does not read fast enough',
  },
  'too-large': { counter: 'droppedTooLarge', warning: "exceeds the client's Maximum Packet Size" },
  'queue-limit': { counter: 'droppedQueueLimit' },
  retention: { counter: 'droppedRetention', bridgeReason: 'retention' },
  fault: { counter: 'droppedFault' },
  disconnected: { counter: 'droppedSessionEnded' },
  'clean-start': { counter: 'droppedSessionEnded', warning: 'a clean start discarded the session' },
  'session-expired': { counter: 'droppedSessionEnded', warning: 'the session expired' },
  'session-deleted': { counter: 'droppedSessionEnded', warning: 'the session was deleted' },
  unacknowledged: {
    counter: 'droppedSessionEnded',
    warning: 'the device left it unacknowledged in its clean connections; it may exceed its buffer',
  },
  cancelled: { counter: 'droppedCancelled', warning: 'an operator cancelled it' },
  unsubscribed: { counter: 'droppedUnsubscribed', warning: 'the client unsubscribed before it was sent' },
  replaced: { counter: 'droppedCancelled' },
} as const satisfies Record<string, Loss>;

export type LossReason = keyof typeof LOSS_TABLE;
export const LOSSES: Readonly<Record<LossReason, Loss>> = LOSS_TABLE;

/** `not-authorized` is no loss: access rules are also used to narrow a broad filter to a client's own topics. */
export type DropReason = Exclude<LossReason, 'refused'> | 'not-authorized';
export type Outcome = 'sent' | 'acknowledged' | 'refused' | DropReason;

/** The reasons that only receipts have, because no session had the command. */
export type AddressDrop = 'wrong-key' | 'removed';

export const OUTCOMES: readonly Outcome[] = [
  'sent',
  'acknowledged',
  'not-authorized',
  ...(Object.keys(LOSSES) as LossReason[]),
];

export function isDrop(outcome: Outcome | AddressDrop): outcome is DropReason | AddressDrop {
  return outcome !== 'sent' && outcome !== 'acknowledged' && outcome !== 'refused';
}
