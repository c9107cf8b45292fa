// An in-memory network between nodes, with seeded delays and injectable faults. As with TCP, a connection delivers a
// prefix of what was written: a partition delays bytes, and only a closed connection loses them.
import type { Clock, Endpoint } from '../../protocols/port/index.ts';
import type { ConnectFailure } from '../../src/cluster/peers/peer-network.ts';
import type { PeerSocket, PeerTransport, SocketAcceptor } from '../../src/cluster/peers/transport.ts';
import { delay } from '../../storage/base/timeout.ts';
import { DelayLine, randomDelayMs, type SimulationOptions } from './delay-line.ts';

export const memoryAddressOf = (nodeId: number): Endpoint => ({ host: 'memory', port: nodeId });

/** One run of a node's process. */
interface Host {
  readonly nodeId: number;
  readonly clock: Clock;
  acceptor?: SocketAcceptor;
  isStopped: boolean;
}

export class MemoryNetwork {
  /** Replaces the seeded one-way delay of bytes. */
  delayMsOf: ((from: number, to: number) => number) | undefined;
  onFrame: ((bytes: Buffer, to: number) => void) | undefined;
  readonly #options: SimulationOptions;
  readonly #hosts = new Map<number, Host>();
  readonly #sockets = new Set<MemorySocket>();
  readonly #linkFaults = new Map<string, 'blocked' | 'refused'>();
  readonly #poweredOff = new Set<number>();

  constructor(options: SimulationOptions) {
    this.#options = options;
  }

  /** @param clock runs the node's callbacks, so a node's own clock can pause them */
  transport(nodeId: number, clock: Clock = this.#options.clock): PeerTransport {
    const host: Host = { nodeId, clock, isStopped: false };
    return {
      listen: async (acceptor) => {
        if (this.#hosts.has(nodeId)) throw new Error(`the address of node ${nodeId} is in use`);
        host.acceptor = acceptor;
        this.#hosts.set(nodeId, host);
        if (this.#poweredOff.delete(nodeId)) this.#resume();
        return memoryAddressOf(nodeId);
      },
      connect: (address, timeoutMs) => this.#connect(host, address.port, timeoutMs),
      close: async () => this.#stop(host),
    };
  }

  /** Holds all bytes in one direction. New connections between the two nodes time out. */
  block(from: number, to: number): void {
    this.#linkFaults.set(`${from}>${to}`, 'blocked');
  }

  /** Refuses new connections in one direction. */
  refuse(from: number, to: number): void {
    this.#linkFaults.set(`${from}>${to}`, 'refused');
    this.#resume();
  }

  /** Ends the fault of one direction, or of all links. */
  heal(from?: number, to?: number): void {
    if (from === undefined) this.#linkFaults.clear();
    else this.#linkFaults.delete(`${from}>${to}`);
    this.#resume();
  }

  /** Breaks the connections between two nodes and loses the bytes in transit. */
  reset(first: number, second: number): void {
    for (const socket of this.#sockets) {
      const ends = [socket.host.nodeId, socket.remote.host.nodeId];
      if (ends.includes(first) && ends.includes(second)) socket.reset();
    }
  }

  /** Kills a node's process: its connections close and new ones are refused. */
  crash(nodeId: number): void {
    const host = this.#hosts.get(nodeId);
    if (host !== undefined) this.#stop(host);
  }

  /** Like `crash`, but other nodes observe only silence until the node listens again. */
  powerOff(nodeId: number): void {
    this.#poweredOff.add(nodeId);
    this.crash(nodeId);
  }

  #stop(host: Host): void {
    host.isStopped = true;
    if (this.#hosts.get(host.nodeId) === host) this.#hosts.delete(host.nodeId);
    for (const socket of this.#sockets) if (socket.host === host) socket.close();
  }

  #resume(): void {
    for (const socket of this.#sockets) socket.incoming.resume();
  }

  #isBlocked(from: number, to: number): boolean {
    if (this.#poweredOff.has(from)) return true;
    return this.#linkFaults.size > 0 && this.#linkFaults.get(`${from}>${to}`) === 'blocked';
  }

  async #connect(host: Host, to: number, timeoutMs: number): Promise<PeerSocket | ConnectFailure> {
    await delay(host.clock, randomDelayMs(this.#options));
    if (host.isStopped) return { failed: 'unavailable', message: 'the transport is closed' };
    if (this.#isBlocked(host.nodeId, to) || this.#isBlocked(to, host.nodeId)) {
      await delay(host.clock, timeoutMs);
      return { failed: 'timeout', message: 'connecting timed out' };
    }
    const target = this.#hosts.get(to);
    if (target === undefined || this.#linkFaults.has(`${host.nodeId}>${to}`))
      return { failed: 'refused', message: 'connection refused' };
    const client = this.#createSocket(host, target);
    const server = this.#createSocket(target, host);
    client.remote = server;
    server.remote = client;
    server.incoming.push(() => target.acceptor?.onSocket(server));
    return client;
  }

  #createSocket(host: Host, remote: Host): MemorySocket {
    const incoming = new DelayLine({ ...this.#options, clock: host.clock }, () =>
      this.#isBlocked(remote.nodeId, host.nodeId),
    );
    return new MemorySocket(this, host, incoming, this.#sockets);
  }
}

class MemorySocket implements PeerSocket {
  readonly host: Host;
  readonly incoming: DelayLine;
  remote!: MemorySocket;
  readonly #network: MemoryNetwork;
  readonly #openSockets: Set<MemorySocket>;
  readonly #unsent: { readonly chunks: readonly Buffer[]; onWritten(): void }[] = [];
  #onData = (_chunk: Buffer): void => {};
  #onClose = (): void => {};
  #isReset = false;

  constructor(network: MemoryNetwork, host: Host, incoming: DelayLine, openSockets: Set<MemorySocket>) {
    this.#network = network;
    this.host = host;
    this.incoming = incoming;
    this.#openSockets = openSockets.add(this);
  }

  get remoteAddress(): string {
    return `memory:${this.remote.host.nodeId}`;
  }

  mayBeNode(): boolean {
    return true;
  }

  listen(onData: (chunk: Buffer) => void, onClose: () => void): void {
    this.#onData = onData;
    this.#onClose = onClose;
  }

  /** Reads the chunks later, which exposes a sender that reuses them at once. */
  write(chunks: readonly Buffer[], onWritten: () => void): void {
    this.#network.onFrame?.(Buffer.concat(chunks), this.remote.host.nodeId);
    if (this.#openSockets.has(this) && this.#unsent.push({ chunks, onWritten }) === 1)
      void Promise.resolve().then(() => this.#flush());
  }

  close(): void {
    if (!this.#openSockets.delete(this)) return;
    this.#unsent.length = 0;
    this.incoming.clear();
    this.remote.#receive(() => this.remote.#end());
  }

  reset(): void {
    this.#isReset = true;
    this.incoming.clear();
    this.incoming.push(() => this.#end());
  }

  #flush(): void {
    const writes = this.#unsent.splice(0);
    if (writes.length === 0) return;
    const parts: Buffer[] = [];
    for (const { chunks } of writes) parts.push(...chunks);
    const bytes = Buffer.concat(parts);
    this.remote.#receive(() => this.remote.#onData(bytes));
    for (const { onWritten } of writes) onWritten();
  }

  #receive(deliver: () => void): void {
    if (this.#openSockets.has(this) && !this.#isReset)
      this.incoming.push(deliver, this.#network.delayMsOf?.(this.remote.host.nodeId, this.host.nodeId));
  }

  #end(): void {
    this.close();
    this.#onClose();
  }
}
