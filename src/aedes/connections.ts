// Per-connection delivery state. aedes restores a session's subscriptions before it replays the session's queue, so live
// delivery and the replay compete for the same queue entries.
import type { EventEmitter } from 'node:events';
import { Sequencer } from './sequencer.ts';

/** The members of aedes' `Client` that the persistence uses. */
export interface ConnectedClient extends EventEmitter {
  readonly id: string;
  readonly conn: EventEmitter;
  readonly clean: boolean;
  /** The protocol level, which is 5 for MQTT 5. */
  readonly version: number;
  /** In seconds. */
  readonly sessionExpiryInterval: number;
  /** True until the queue has been replayed. */
  readonly connecting: boolean;
  readonly closed: boolean;
}

export interface Connection {
  readonly client: ConnectedClient;
  /** Resolves when the queue has been replayed or the connection has closed. */
  readonly replayed: Promise<void>;
  /** Numbers of the queue entries that aedes is already sending, which the replay must skip. */
  readonly claimed: Set<number>;
  /** Orders the queue updates of live messages. */
  readonly writeOrder: Sequencer;
  /** Orders the release of live messages to the socket. */
  readonly sendOrder: Sequencer;
}

const connections = new WeakMap<object, Connection>();

/**
 * Returns the client's delivery state, creating it if needed. Returns undefined for a plain `{ id }`, as passed by an
 * application that calls the persistence itself.
 */
export function getConnectionState(client: { readonly id: string }): Connection | undefined {
  if (!isConnectedClient(client)) return undefined;
  const existing = connections.get(client);
  if (existing !== undefined) return existing;
  const claimed = new Set<number>();
  const replayed = new Promise<void>((resolve) => {
    if (!client.connecting || client.closed) return resolve();
    client.once('connected', resolve);
    client.conn.once('close', resolve);
  }).then(() => claimed.clear());
  const connection = { client, replayed, claimed, writeOrder: new Sequencer(), sendOrder: new Sequencer() };
  connections.set(client, connection);
  return connection;
}

export function isConnectedClient(client: object): client is ConnectedClient {
  return 'conn' in client && 'connecting' in client && 'once' in client;
}
