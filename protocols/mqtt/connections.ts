// The open connections of the MQTT front end, and their shared output buffers.
import type { Clock } from '../../storage/base/environment.ts';
import { nextTurn } from '../../storage/base/event-loop.ts';
import { ReleasingMap } from '../../storage/base/releasing-map.ts';
import { timers } from '../../storage/base/timers.ts';
import type { AffectedClients } from '../port/index.ts';
import type { Context } from './client.ts';
import { Connection, type ConnectionHost } from './connection.ts';
import { KeepAliveChecks } from './keep-alive.ts';
import type { IncomingStream } from './server/transports/listener.ts';
import { FlushQueue, OutputBuffers } from './wire/output/output.ts';

/** Ending a whole fleet in one turn would block its own writes, and the timers that watch a shutdown, for seconds. */
export const ENDS_PER_TURN = 128;
/**
 * A stopping cluster node must meanwhile begin to follow the partitions that it has handed over, because the last writes of
 * its connections commit only once it has replicated them.
 */
const CLUSTER_ENDS_PER_TURN = 16;

export class Connections implements ConnectionHost {
  readonly buffers: OutputBuffers;
  // Flushing after the event loop's I/O phase coalesces output into one write per client.
  readonly flushQueue = new FlushQueue((flush) => timers.setImmediate(flush));
  readonly keepAliveChecks: KeepAliveChecks;
  readonly #open = new ReleasingMap<number, Connection>();
  /** Most users of a fleet have one connection, which is stored without a set. */
  readonly #byUser = new Map<string, Connection | Set<Connection>>();
  readonly #closeListeners = new Set<(connection: Connection) => void>();
  readonly #endsPerTurn: number;

  constructor(isCluster: boolean, clock: Clock) {
    this.buffers = new OutputBuffers(clock);
    this.keepAliveChecks = new KeepAliveChecks(clock);
    this.#endsPerTurn = isCluster ? CLUSTER_ENDS_PER_TURN : ENDS_PER_TURN;
  }

  [Symbol.iterator](): Iterator<Connection> {
    return this.#open.values();
  }

  serve(context: Context, incoming: IncomingStream): Connection {
    const connection = new Connection(incoming, context, this);
    this.#open.set(connection.id, connection);
    return connection;
  }

  /** A connection can occur twice. */
  *select(clients: AffectedClients): Generator<Connection, void> {
    if (clients === 'all') return yield* this;
    for (const user of clients.users) {
      const own = this.#byUser.get(user) ?? [];
      yield* own instanceof Connection ? [own] : own;
    }
    if (clients.idPrefixes.length === 0) return;
    for (const connection of this)
      if (clients.idPrefixes.some((prefix) => connection.authentication.clientId.startsWith(prefix)))
        yield connection;
  }

  onIdentified(connection: Connection, user: string): void {
    if (!this.#open.has(connection.id)) return;
    const own = this.#byUser.get(user);
    if (own instanceof Set) own.add(connection);
    else this.#byUser.set(user, own === undefined ? connection : new Set([own, connection]));
  }

  onClosed(connection: Connection, user: string | undefined): void {
    this.#open.delete(connection.id);
    if (user !== undefined) {
      const own = this.#byUser.get(user);
      if (own === connection || (own instanceof Set && own.delete(connection) && own.size === 0))
        this.#byUser.delete(user);
    }
    for (const listener of this.#closeListeners) listener(connection);
  }

  /** Drains or destroys all connections. Resolves when they have closed and their sessions are detached. */
  async endAll(how: 'drain' | 'destroy', onProgress?: () => void): Promise<void> {
    const connections = [...this];
    const closed = this.#whenClosed(connections, onProgress);
    for (const [index, connection] of connections.entries()) {
      if (index > 0 && index % this.#endsPerTurn === 0) await nextTurn();
      if (how === 'drain') connection.drainAfterUpload();
      else connection.destroy();
      onProgress?.();
    }
    await closed;
  }

  /** Drains a listener's connections in one turn, because a node that has halted must serve no further packet. */
  drainListener(name: string): Promise<void> {
    const connections = [...this].filter(({ listener }) => listener === name);
    const closed = this.#whenClosed(connections);
    for (const connection of connections) connection.drain();
    return closed;
  }

  async #whenClosed(connections: readonly Connection[], onProgress?: () => void): Promise<void> {
    if (connections.length === 0) return;
    const remaining = new Set(connections);
    await new Promise<void>((resolve) => {
      const listener = (connection: Connection): void => {
        if (remaining.delete(connection)) onProgress?.();
        if (remaining.size > 0) return;
        this.#closeListeners.delete(listener);
        resolve();
      };
      this.#closeListeners.add(listener);
    });
  }
}
