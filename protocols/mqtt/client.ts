// The packet handlers' view of a connection, and the context that all connections share.

import type { FairShare } from '../../storage/base/fair-share.ts';
import type { LazyMap } from '../../storage/base/lazy-map.ts';
import type { ReleasingMap } from '../../storage/base/releasing-map.ts';
import type { Mappings } from '../mapping/mappings.ts';
import type { ConnectionSlot } from '../net/connection-slots.ts';
import type { Hub } from '../port/index.ts';
import type { MqttCounters } from './counters.ts';
import type { Dispatchers } from './delivery/dispatch/dispatchers.ts';
import type { DeferredQueues } from './delivery/durable/device-queues.ts';
import type { EndedSessions } from './delivery/durable/ended-sessions.ts';
import type { LastValues } from './delivery/last/last-values.ts';
import type { PublishOrder } from './delivery/order/publish-order.ts';
import type { RetainedMessages } from './delivery/retained/retained-messages.ts';
import type { Shares } from './delivery/share/shares.ts';
import type { QueueSubscriptions } from './delivery/work-queues/queue-subscriptions.ts';
import type { Forecasts } from './fleet/commands/forecast.ts';
import type { Devices } from './fleet/devices/devices.ts';
import type { DeviceDirectory } from './fleet/devices/directory.ts';
import type { SilenceCheck } from './fleet/silence/silence-check.ts';
import type { HookClient, Hooks } from './hooks.ts';
import type { MqttOptions } from './options.ts';
import type { InputLosses } from './server/input/input-losses.ts';
import type { SlowPackets } from './server/input/slow-packets.ts';
import type { Authentication } from './server/security/authentication.ts';
import type { Attachment, SessionClient, Sessions } from './server/sessions.ts';
import type { SysTopics } from './server/system/sys-topics.ts';
import type { ConnectRejection } from './server/transports/rejection.ts';
import type { Forwarder } from './sessions/live/forwarder.ts';
import type { Session, SessionSubscription } from './sessions/live/session.ts';
import type { AddressWatch } from './sessions/outcomes/address-watch.ts';
import type { Outcomes } from './sessions/outcomes/outcomes.ts';
import type { SubscriptionLimits } from './sessions/persistence/subscription-limits.ts';
import type { DeviceClocks } from './sessions/publish/device-clocks.ts';
import type { PublishCallbacks, PublishFlow, UnstoredBytes } from './sessions/publish/publish-flow.ts';
import type { PublishRejection, Route, Routes } from './sessions/publish/routes.ts';
import type { StoredWill } from './sessions/state-records/session-records.ts';
import type { SubscriptionTree } from './sessions/subscriptions/subscription-tree.ts';
import type { Arrival, Arrivals } from './wire/limits/arrivals.ts';
import type { BufferBudgets, ConnectionBuffers } from './wire/limits/connection-buffers.ts';
import type { LoginRuleLimits } from './wire/limits/login-rule-limits.ts';
import type { RecentClients } from './wire/limits/recent-clients.ts';
import type { RefusalPacer } from './wire/limits/refusal-pacer.ts';
import type { WillLimits } from './wire/limits/will-limits.ts';
import type { Output } from './wire/output/output.ts';

export interface Context {
  readonly hub: Hub;
  readonly options: MqttOptions;
  readonly counters: MqttCounters;
  readonly routes: Routes;
  readonly mappings: Mappings;
  readonly hooks: Hooks;
  readonly sys: SysTopics;
  /** Subscriptions of connected clients and of shared groups with a connected member. */
  readonly tree: SubscriptionTree<SessionSubscription>;
  readonly dispatchers: Dispatchers;
  readonly devices: Devices;
  readonly silence: SilenceCheck;
  readonly deviceClocks: DeviceClocks;
  readonly inputLosses: InputLosses;
  readonly slowPackets: SlowPackets;
  readonly oversized: RecentClients<number>;
  readonly expiredByDefault: RecentClients;
  readonly forecasts: Forecasts;
  readonly outcomes: Outcomes;
  readonly addresses: AddressWatch;
  readonly ended: EndedSessions;
  readonly deferredQueues: DeferredQueues;
  readonly directory: DeviceDirectory;
  readonly retained: RetainedMessages;
  readonly lastValues: LastValues;
  readonly order: PublishOrder;
  readonly unstored: UnstoredBytes;
  /** The memory of the publishes that wait for the end of a fault. */
  readonly waitingMemory: FairShare;
  readonly budgets: BufferBudgets;
  /** Connected clients by client identifier. */
  readonly clients: ReleasingMap<string, Client>;
  readonly sessions: Sessions;
  /** By the client identifier of each bridge's local session. */
  readonly forwarders: Map<string, Forwarder>;
  readonly shared: Shares;
  readonly queues: QueueSubscriptions;
  readonly arrivals: Arrivals;
  readonly refusalPacer: RefusalPacer;
  readonly willLimits: WillLimits;
  readonly loginRuleLimits: LoginRuleLimits;
  readonly subscriptionLimits: SubscriptionLimits;
}

export interface Client extends SessionClient, Arrival, PublishCallbacks {
  readonly context: Context;
  /** Set if the listener has already decided to reject CONNECT. */
  readonly rejection: ConnectRejection | undefined;
  readonly slot: ConnectionSlot | undefined;
  readonly output: Output;
  readonly buffers: ConnectionBuffers;
  readonly authentication: Authentication;
  /** Arrival time of the bytes being handled, in epoch milliseconds. */
  readonly receivedAtMs: number;
  /** Time between the previous input and those bytes. */
  readonly pauseMs: number;
  readonly will: StoredWill | undefined;
  /** The error from auto-creating the current publish's topic. Cleared when read. */
  topicError: PublishRejection | undefined;
  /** Orders this node's connections by the arrival of their CONNECT. */
  readonly connectNumber: number;
  /** Whether packets behind a pending CONNECT would be lost with it. See {@link Sessions.keepsConnectAlive}. */
  readonly hasPipelinedWork: boolean;
  /** Extends the CONNECT deadline, because the client is waiting for the hub. */
  extendConnectDeadline(): void;
  /** Marks the client as connected. CONNACK has already been queued. */
  accept(accepted: AcceptedConnection): void;
  /** Rejects CONNECT: sends `connack`, if given, and closes. */
  reject(connack: Buffer | undefined, reason: string): void;
  /** Keeps serving the client, and closes after `delayMs`. Only the first call has an effect. */
  failAfter(delayMs: number, error: Error): void;
  /** Handles the client's DISCONNECT. The will is discarded unless `withWill` is set. */
  handleDisconnect(withWill: boolean): void;
}

/** The limits in a client's CONNACK. A reload that lowers them cannot tell the client, which may keep using these. */
export type AnnouncedLimits = Pick<MqttOptions, 'packetBytesMax' | 'topicAliasMaximum'>;

export const NOTHING_ANNOUNCED: AnnouncedLimits = {
  packetBytesMax: 0,
  topicAliasMaximum: 0,
};

export interface AcceptedConnection {
  readonly announced: AnnouncedLimits;
  /** The client's own Receive Maximum. */
  readonly receiveMaximum: number;
  readonly session: Session;
  readonly publishes: PublishFlow;
  readonly will: StoredWill | undefined;
  readonly attachment: Attachment;
  readonly isBridge: boolean;
  /** The idle timeout, which is 1.5 times the client's Keep Alive; 0 disables it. */
  readonly keepAliveMs: number;
  /** CONNECT had a non-zero Session Expiry Interval. */
  readonly sessionExpiryRequested: boolean;
}

export interface ConnectedClient extends Client {
  /** Unique in the process. */
  readonly id: number;
  readonly announced: AnnouncedLimits;
  readonly session: Session;
  readonly publishes: PublishFlow;
  readonly sessionExpiryRequested: boolean;
  /** The client is an MQTT 3 bridge of another broker. */
  readonly isBridge: boolean;
  /** Topic aliases set by the client. */
  readonly aliases: LazyMap<number, Route>;
  /** Estimated memory of `aliases`. */
  aliasBytes: number;
}

export type HandlerResult = undefined | Promise<unknown>;

/**
 * Handles one packet type. Returning a promise defers the packet: reading pauses until the promise resolves, and the
 * same packet is then handled again.
 * @throws MqttError to close the connection with its reason code.
 */
export interface PacketHandler {
  readonly type: number;
  readonly name: string;
  handle(
    client: ConnectedClient,
    firstByte: number,
    bytes: Buffer,
    start: number,
    end: number,
  ): HandlerResult;
}

export function toHookClient({ session, listener, remoteAddress }: ConnectedClient): HookClient {
  return { clientId: session.clientId, listener, remoteAddress };
}

export function toRetainedContext(context: Context) {
  const { retained, routes, hub, counters } = context;
  const { topics, clock, log } = hub;
  return { retained, routes, topics, clock, log, counters, last: context };
}
