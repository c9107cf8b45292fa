// The PeerNetwork: opens and accepts connections, performs the handshake and routes them to services.

import type { Clock, Endpoint, Logger, PeerIdentity, PeerResult } from '../../../protocols/port/index.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import type { ArrivalClock } from '../../../storage/index.ts';
import { formatAddress } from '../../config/address.ts';
import { PeerConnection } from './connection.ts';
import { checkHello, type Hello, parseRefusal, rejected, unavailable, VERSIONS } from './hello.ts';
import type { ConnectFailure, PeerChannel, PeerDirectory, PeerNetwork } from './peer-network.ts';
import { RequestClient } from './request-client.ts';
import { REQUEST_SERVICE, type RequestHandler, RequestServer } from './request-server.ts';
import type { PeerSocket, PeerTransport } from './transport.ts';

/** Applies to connecting, and again to the exchange of Hello messages. */
const HANDSHAKE_TIMEOUT_MS = 2000;

export interface PeerNetworkOptions {
  /** Closed with the network. */
  readonly transport: PeerTransport;
  readonly directory: PeerDirectory;
  readonly clock: Clock;
  /** Every request and reply carries this clock. */
  readonly arrivals?: ArrivalClock;
  readonly log: Logger;
}

/** Starts listening. No channel opens in either direction until a broker epoch is set. */
export async function openPeerNetwork(options: PeerNetworkOptions): Promise<PeerNetwork> {
  const network = new Network(options);
  await network.listen();
  return network;
}

type Service = (channel: PeerChannel<unknown>) => void;

class Network implements PeerNetwork {
  address!: Endpoint;
  readonly #options: PeerNetworkOptions;
  readonly #services = new Map<string, Service>();
  readonly #connections = new Set<PeerConnection>();
  readonly #requestClients = new Map<number, RequestClient>();
  readonly #requestServer: RequestServer;
  /** Replaced on each change, so that a connection attempt can detect that it spans two registrations. */
  #self: PeerIdentity | undefined;

  constructor(options: PeerNetworkOptions) {
    this.#options = options;
    this.#requestServer = new RequestServer(options.log, options.arrivals);
    this.accept(REQUEST_SERVICE, (channel) => this.#requestServer.serve(channel));
  }

  async listen(): Promise<void> {
    this.address = await this.#options.transport.listen({
      onSocket: (socket) => void this.#answer(socket),
      onRejected: (address, reason) => this.#logRejection(address, reason),
    });
  }

  setBrokerEpoch(brokerEpoch: number | undefined): void {
    this.#self =
      brokerEpoch === undefined ? undefined : { nodeId: this.#options.directory.nodeId, brokerEpoch };
    this.#requestClients.clear();
    for (const connection of this.#connections) connection.close();
  }

  accept<Message>(service: string, onChannel: (channel: PeerChannel<Message>) => void): void {
    this.#services.set(service, onChannel as Service);
  }

  async connect<Message>(nodeId: number, service: string): Promise<PeerConnection<Message> | ConnectFailure> {
    const address = this.#options.directory.addressOf(nodeId);
    if (address === undefined)
      return { failed: 'unknown-node', message: `node ${nodeId} has no known address` };
    const result = await this.#dial(nodeId, address, service);
    if (!('failed' in result)) return result as PeerConnection<Message>;
    const location = formatAddress(address);
    if (result.failed === 'rejected') this.#logRejection(location, result.message);
    return { ...result, message: `cannot connect to node ${nodeId} at ${location}: ${result.message}` };
  }

  handle<Request, Reply>(
    method: string,
    handler: (request: Request, from: PeerIdentity) => Reply | Promise<Reply>,
  ): () => void {
    return this.#requestServer.handle(method, handler as RequestHandler);
  }

  request<Request, Reply>(
    nodeId: number,
    method: string,
    request: Request,
    timeoutMs: number,
  ): Promise<PeerResult<Reply>> {
    const result =
      nodeId === this.#options.directory.nodeId
        ? this.#requestLocally(method, request, timeoutMs)
        : this.#requestClientOf(nodeId).request(method, request, timeoutMs);
    return result as Promise<PeerResult<Reply>>;
  }

  async close(): Promise<void> {
    this.setBrokerEpoch(undefined);
    await this.#options.transport.close();
  }

  #requestClientOf(nodeId: number): RequestClient {
    return this.#requestClients.getOrInsertComputed(
      nodeId,
      () =>
        new RequestClient(
          () => this.connect(nodeId, REQUEST_SERVICE),
          this.#options.clock,
          this.#options.arrivals,
        ),
    );
  }

  async #requestLocally(method: string, request: unknown, timeoutMs: number): Promise<PeerResult<unknown>> {
    const self = this.#self;
    if (self === undefined) return { failed: 'unreachable', message: 'this node is not registered' };
    // Deferred, so that a handler never runs inside its caller.
    const work = Promise.resolve().then(() => this.#requestServer.run(method, request, self));
    const result = await withDeadline(this.#options.clock, Math.max(1, timeoutMs), work);
    if (result !== 'deadline') return result;
    return { failed: 'timeout', message: `no reply to "${method}" within ${timeoutMs} ms` };
  }

  async #dial(nodeId: number, address: Endpoint, service: string): Promise<PeerConnection | ConnectFailure> {
    const self = this.#self;
    if (self === undefined) return unavailable('this node is not registered');
    const socket = await this.#options.transport.connect(address, HANDSHAKE_TIMEOUT_MS);
    if ('failed' in socket) return socket;
    const connection = this.#adopt(socket);
    if (self !== this.#self) connection.close();
    connection.send(this.#hello(self, nodeId, service));
    const hello = await this.#receiveHello(connection, socket);
    if (!('failed' in hello) && hello.nodeId === nodeId) return connection;
    connection.close();
    return 'failed' in hello ? hello : rejected(`node ${hello.nodeId} answered instead`);
  }

  async #answer(socket: PeerSocket): Promise<void> {
    const connection = this.#adopt(socket);
    const refuse = (failure: ConnectFailure) => connection.send(failure, [], () => connection.close());
    const hello = await this.#receiveHello(connection, socket);
    if ('failed' in hello) {
      if (hello.failed !== 'rejected') return connection.close();
      this.#logRejection(socket.remoteAddress, hello.message);
      return refuse(hello);
    }
    const service = this.#services.get(hello.service);
    if (this.#self === undefined) return refuse(unavailable('the node is not registered'));
    if (service === undefined) return refuse(unavailable(`the node does not serve "${hello.service}"`));
    connection.send(this.#hello(this.#self, hello.nodeId, hello.service));
    if (!connection.isClosed) service(connection);
  }

  /** Reads and checks the other side's Hello, and sets the connection's `peer`. */
  async #receiveHello(connection: PeerConnection, socket: PeerSocket): Promise<Hello | ConnectFailure> {
    const { clock, directory } = this.#options;
    const message = await withDeadline(clock, HANDSHAKE_TIMEOUT_MS, connection.receiveHandshake());
    if (message === 'deadline') return { failed: 'timeout', message: 'the handshake timed out' };
    if (message === undefined) return unavailable('the connection closed during the handshake');
    const hello = parseRefusal(message) ?? checkHello(message, directory, socket);
    if (!('failed' in hello)) connection.peer = { nodeId: hello.nodeId, brokerEpoch: hello.brokerEpoch };
    return hello;
  }

  #hello(self: PeerIdentity, recipientId: number, service: string): Hello {
    return {
      ...self,
      clusterId: this.#options.directory.clusterId,
      versions: VERSIONS,
      recipientId,
      service,
    };
  }

  #adopt(socket: PeerSocket): PeerConnection {
    const connection = new PeerConnection(socket, this.#options.log);
    this.#connections.add(connection);
    void connection.closed.then(() => this.#connections.delete(connection));
    return connection;
  }

  #logRejection(address: string, reason: string): void {
    this.#options.log.warn('peer-rejected', { address, reason });
  }
}
