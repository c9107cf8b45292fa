// TCP proxies that partition the network. As on a real network, a blocked direction delays bytes and never drops them.
import { once } from 'node:events';
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { FrameCodec, HANDSHAKE_LIMITS } from '../../../src/cluster/peers/frames.ts';
import type { Hello } from '../../../src/cluster/peers/hello.ts';
import { LOOPBACK } from '../../helpers/ports.ts';

/** A hub's node ID, or all etcd members. */
export type Site = number | 'etcd';

export class Links {
  /** Bytes carried between hubs. */
  peerBytes = 0;
  /** The one-way delay between hubs. */
  delayMsOf: (from: number, to: number) => number = () => 0;
  readonly #blocked = new Set<string>();
  readonly #held: (() => void)[] = [];

  /** Blocks one direction. */
  block(from: Site, to: Site): void {
    this.#blocked.add(`${from}>${to}`);
  }

  separate(site: Site, others: readonly Site[]): void {
    for (const other of others) {
      this.block(site, other);
      this.block(other, site);
    }
  }

  heal(): void {
    this.#blocked.clear();
    for (const deliver of this.#held.splice(0)) deliver();
  }

  /** Calls `deliver` now, or in order when the link heals. */
  carry(from: Site, to: Site, deliver: () => void): void {
    if (this.#blocked.has(`${from}>${to}`)) this.#held.push(deliver);
    else deliver();
  }
}

export interface Route {
  readonly port: number;
  readonly targetPort: number;
  /** If absent, it is read from the peer protocol's Hello, which must be unencrypted. */
  readonly from?: Site;
  readonly to: Site;
}

export class TcpProxy {
  readonly route: Route;
  readonly #links: Links;
  readonly #sockets = new Set<net.Socket>();
  #server: net.Server | undefined;

  constructor(links: Links, route: Route) {
    this.#links = links;
    this.route = route;
  }

  async listen(): Promise<void> {
    if (this.#server !== undefined) return;
    this.#server = net.createServer((client) => this.#accept(this.#track(client)));
    await once(this.#server.listen(this.route.port, LOOPBACK), 'listening');
  }

  resetConnections(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Refuses connections until the next `listen`, as the port of a dead process does. */
  close(): void {
    this.#server?.close();
    this.#server = undefined;
    this.resetConnections();
  }

  #accept(client: net.Socket): void {
    const codec = new FrameCodec();
    const received: Buffer[] = [];
    const identify = (chunk: Buffer) => {
      received.push(chunk);
      codec.push(chunk);
      const { to, targetPort } = this.route;
      const from = this.route.from ?? (codec.next(HANDSHAKE_LIMITS)?.message as Hello | undefined)?.nodeId;
      if (from === undefined) return;
      client.off('data', identify);
      const target = this.#track(net.connect(targetPort, LOOPBACK));
      this.#links.carry(from, to, () => target.write(Buffer.concat(received)));
      this.#forward(client, target, from, to);
      this.#forward(target, client, to, from);
    };
    client.on('data', identify);
  }

  #forward(source: net.Socket, sink: net.Socket, from: Site, to: Site): void {
    const links = this.#links;
    /** Set from the first delayed chunk on. The delays overlap, so such a connection has no backpressure. */
    let arrival: Promise<void> | undefined;
    const carry = (deliver: () => void): void => {
      const delayMs = from === 'etcd' || to === 'etcd' ? 0 : links.delayMsOf(from, to);
      if (delayMs === 0 && arrival === undefined) {
        source.pause();
        links.carry(from, to, deliver);
      } else arrival = Promise.all([arrival, sleep(delayMs)]).then(() => links.carry(from, to, deliver));
    };
    source.on('data', (chunk) => {
      if (this.route.to !== 'etcd') links.peerBytes += chunk.length;
      carry(() => sink.write(chunk, () => source.resume()));
    });
    source.once('close', () => carry(() => sink.destroySoon()));
  }

  #track(socket: net.Socket): net.Socket {
    this.#sockets.add(socket);
    return socket
      .setNoDelay(true)
      .on('error', () => {})
      .once('close', () => this.#sockets.delete(socket));
  }
}
