// The connections between nodes, as the rest of the cluster code uses them.
import type { Endpoint, PeerIdentity, Peers } from '../../../protocols/port/index.ts';

/** An ordered, two-way message stream on its own connection. It closes when either side's broker epoch changes. */
export interface PeerChannel<Message> {
  readonly peer: PeerIdentity;
  /**
   * Queues a message with optional raw bytes. The sender must limit how much it has in flight.
   * @param onSent called once `payload` may be reused, even if the channel has closed
   */
  send(message: Message, payload?: readonly Buffer[], onSent?: () => void): void;
  /**
   * Starts receiving. `payload` is valid only during the call. An exception in `onMessage` closes the channel. `onClose`
   * is called once, asynchronously.
   */
  listen(onMessage: (message: Message, payload: Buffer) => void, onClose: () => void): void;
  close(): void;
}

export interface ConnectFailure {
  /**
   * - `refused`: nothing listens at the address.
   * - `rejected`: the credentials, cluster IDs, node IDs or versions do not match.
   * - `unavailable`: the connection broke, a node is unregistered, or the service has not started.
   */
  readonly failed: 'refused' | 'rejected' | 'unavailable' | 'timeout' | 'unknown-node';
  readonly message: string;
}

export interface PeerNetwork extends Peers {
  /** The address at which other nodes reach this one. */
  readonly address: Endpoint;
  /** Opens a channel to a named service of a node. Never rejects. */
  connect<Message>(nodeId: number, service: string): Promise<PeerChannel<Message> | ConnectFailure>;
  accept<Message>(service: string, onChannel: (channel: PeerChannel<Message>) => void): void;
  /** Sets the broker epoch that this node presents, and closes all connections. Undefined while it is unregistered. */
  setBrokerEpoch(brokerEpoch: number | undefined): void;
  close(): Promise<void>;
}

export interface PeerDirectory {
  readonly clusterId: string;
  readonly nodeId: number;
  addressOf(nodeId: number): Endpoint | undefined;
}
