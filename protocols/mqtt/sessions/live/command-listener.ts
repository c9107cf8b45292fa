// A session's view of its added device's commands; see fleet/commands/command-queue.ts.

import type { HeldCommand, QueueNotes } from '../state-records/held-record.ts';
import type { StoredSubscription } from '../state-records/subscription-record.ts';
import type { Delivery } from '../subscriptions/deliveries.ts';
import type { Origin } from '../subscriptions/log-source.ts';
import type { CommandPause } from './command-pause.ts';

/** The messages that wait for a subscription at any QoS. */
export interface CommandScope {
  includes(message: { readonly topicName: string }): boolean;
  /** The filters that match the commands among a filter's messages. */
  partsOf(filter: string): readonly string[];
}

export interface CommandListener<Session> extends CommandScope {
  /** The client's session ends with its connection. Only the commands are stored. */
  readonly isTransient: boolean;
  readonly isFirstConnection: boolean;
  /** Nothing can be sent before the client's first SUBSCRIBE. */
  readonly awaitsSubscription: boolean;
  /** Commands behind the session's cursors, or retained messages among them, are being sent. `Lag.resume` follows. */
  readonly isSending: boolean;
  /** Whether messages from before the connection or a SUBSCRIBE have yet to be sent. */
  readonly hasOldBacklog: boolean;
  /** Set by {@link claim}, and cleared by the next PINGREQ. */
  hasNewSubscriptions: boolean;
  /** Set by {@link openPause}. */
  readonly pause: CommandPause | undefined;
  /** Set while commands are held; see fleet/commands/held-commands.ts. */
  readonly held: { readonly count: number; toStored(): HeldCommand[] } | undefined;
  /** See fleet/commands/command-sender.ts. Its records are decoded ones. */
  readonly sender: {
    expiresInFlight(record: Origin): boolean;
    noteResending(record: Origin, packetId: number): void;
    readonly retained: { isOutdated(topic: string, entry: Origin): boolean } | undefined;
  };
  /** Call once the cursors are restored. Nothing may be sent until it resolves. Never rejects. */
  prepare(): Promise<void> | undefined;
  /** Call once the in-flight messages have been resent. */
  start(): void;
  openPause(): CommandPause;
  /** Call after a write of the session. It releases the parts that have no work left. */
  onStored(): void;
  /** Whether to {@link offer} a decoded QoS 0 record, although it arrived while the device was offline. */
  keepsOffline(record: Origin): boolean;
  /** Sends, holds or drops the decoded record at the session's cursor. After false, `Lag.resume` follows. */
  offer(record: Origin, matched: Delivery<Session>): boolean;
  /** Whether {@link offer} would simply send the messages of this topic at QoS 0, while `isSending` is false. */
  allowsRuns(topicName: string, hasQos: boolean): boolean;
  /** Whether the session has this filter only because the hub prepared it. */
  isUnclaimed(filter: string): boolean;
  /** Call after SUBACK, with the filters that it grants, and those of them that the client did not have. */
  claim(granted: readonly string[], added: readonly string[]): void;
  /** Call for each filter of an UNSUBSCRIBE. If the queue keeps the filter, returns whether the client had it. */
  release(filter: string): boolean | undefined;
  toStored(subscription: StoredSubscription): StoredSubscription;
  notes(): QueueNotes | undefined;
  /** Call before a packet of the client is handled. */
  onPacket(type: number): void;
  /** Call for a DISCONNECT without an error. */
  onDisconnect(): void;
  /** Call when the connection ends, before the session's final write. */
  end(): void;
}

/** Whether the client has a persistent session. */
export function outlastsConnection(session: {
  readonly durable: object | undefined;
  readonly commands: { readonly isTransient: boolean } | undefined;
}): boolean {
  return session.durable !== undefined && session.commands?.isTransient !== true;
}
