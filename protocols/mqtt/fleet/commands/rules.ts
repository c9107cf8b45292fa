// The rules for waiting commands, which delivery, receipts and the admin views share. They change nothing.
import { precedes, type StampedPosition } from '../../sessions/state-records/stamped-position.ts';

export type Fate = 'send' | 'expired' | 'offline' | 'replaced';
type Filtered = { readonly filter: string };

export interface Command extends StampedPosition {
  readonly topic: string;
  readonly qos: number;
  readonly expiry: 'none' | 'pending' | 'passed';
  /** `withdrawn`: it was replaced or cleared, or it clears its topic. */
  readonly retention: 'none' | 'current' | 'withdrawn';
}

/** The newest commands on a topic that may still be sent. */
export interface TopicEnd {
  newest?: Command;
  /** It has no expiry and is not retained. */
  newestPlain?: Command;
}

export interface Wait {
  /** It arrived while the device was offline. */
  readonly wasOffline: boolean;
  /** It had outlived its lifetime when the device subscribed or resumed. */
  readonly isOverdue: boolean;
  /** The hub has sent a waiting command on its topic that had later ones. */
  readonly isOwed: boolean;
}

export function fateOf(command: Command, wait: Wait, end: TopicEnd | undefined): Fate {
  if (command.expiry === 'passed') return 'expired';
  if (command.retention !== 'none') return command.retention === 'current' ? 'send' : 'replaced';
  if (wait.isOwed && !hasLater(command, isPlain(command) ? end?.newestPlain : end?.newest)) return 'send';
  if (command.qos === 0 && wait.wasOffline) return 'offline';
  return wait.isOverdue && command.expiry === 'none' ? 'expired' : 'send';
}

export function hasLater(command: StampedPosition, newest: StampedPosition | undefined): boolean {
  return newest !== undefined && precedes(command, newest);
}

/** Adds a command to its topic's end. The order of the calls does not matter. */
export function extendEnd(end: TopicEnd, command: Command): void {
  if (command.expiry === 'passed' || command.retention === 'withdrawn') return;
  if (!hasLater(command, end.newest)) end.newest = command;
  if (isPlain(command) && !hasLater(command, end.newestPlain)) end.newestPlain = command;
}

/** The claim of the first of a topic's own subscriptions, if all have one. @param claims oldest first */
export function claimOf<Claim extends Filtered>(
  claims: readonly Claim[],
  own: Filtered[],
): Claim | undefined {
  const found = claims.filter((claim) => own.some(({ filter }) => filter === claim.filter));
  return found.length === own.length ? found[0] : undefined;
}

function isPlain({ expiry, retention }: Command): boolean {
  return expiry === 'none' && retention === 'none';
}
