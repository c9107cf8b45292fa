// Authenticated byte streams between nodes.
import type { Endpoint } from '../../../protocols/port/index.ts';
import type { ConnectFailure } from './peer-network.ts';

export interface PeerSocket {
  /** For log messages. */
  readonly remoteAddress: string;
  /** Whether the other side's credentials allow it to act as this node. */
  mayBeNode(nodeId: number): boolean;
  /** `onWritten` is called later, in write order, once the chunks may be reused. It may be omitted after a close. */
  write(chunks: readonly Buffer[], onWritten: () => void): void;
  /** Starts receiving. A chunk is valid only during the call. */
  listen(onData: (chunk: Buffer) => void, onClose: () => void): void;
  /** Closes at once. Bytes that are still queued may be lost. */
  close(): void;
}

export interface SocketAcceptor {
  onSocket(socket: PeerSocket): void;
  onRejected(remoteAddress: string, reason: string): void;
}

export interface PeerTransport {
  /** Returns the address at which other nodes reach this one. */
  listen(acceptor: SocketAcceptor): Promise<Endpoint>;
  /** Never rejects. */
  connect(address: Endpoint, timeoutMs: number): Promise<PeerSocket | ConnectFailure>;
  /** Stops listening and closes all sockets. */
  close(): Promise<void>;
}
