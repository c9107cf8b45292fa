// The length of the kernel's accept queue. It is shortened while the hub is behind, and TLS clients give up in it.
//
// On a machine that is too slow for its fleet, each client otherwise reaches the end of that queue just as it times out,
// and closing such sockets takes most of the CPU time. Linux ignores a SYN that does not fit, at no cost to the hub.
// The client repeats it, and is served soon after it has got in.
import type { Server, Socket } from 'node:net';
import { noteMissing } from '../../storage/base/node-internals.ts';

/**
 * The normal length of the queue. Linux lowers it to `net.core.somaxconn`. A reconnecting fleet overflows Node's
 * default of 511, and each dropped handshake is repeated only after a second or more.
 */
export const ACCEPT_BACKLOG = 65_535;
/** A queue advances by one connection in each turn of the event loop, of which a slow machine has five a second. */
export const SHORT_BACKLOG = 8;
const ABANDONED_MIN = 8;
export const CHECK_MS = 1000;
/** The queue has hardly been empty if this share of the turns have accepted a connection. */
const BEHIND_SHARE = 0.75;
/** Linux uses SYN cookies for the clients of a short queue, so it must not outlast the overload by much. */
export const CALM_CHECKS = 10;

type Listening = Server & { readonly _handle?: { listen?(backlog: number): number } | null };

const watches = new WeakMap<Server, OverloadWatch>();

/** Call for an accepted socket whose client had given up before it was served. Returns whether the queue is short. */
export function noteAbandoned(socket: Socket): boolean {
  const { server } = socket as Socket & { readonly server?: Listening | null };
  if (server === undefined) noteMissing('Socket.server');
  if (!server || process.platform !== 'linux') return false;
  // A closed server has a null handle.
  if (server._handle !== null && typeof server._handle?.listen !== 'function') {
    noteMissing('Server._handle');
    return false;
  }
  const watch = watches.getOrInsertComputed(server, () => new OverloadWatch(server));
  watch.abandonedCount++;
  return watch.isShort;
}

const turnsSoFar = (): number => performance.nodeTiming.uvMetricsInfo.loopCount;

class OverloadWatch {
  /** The abandoned handshakes since the last check at which the hub kept pace. */
  abandonedCount = 0;
  isShort = false;
  readonly #server: Listening;
  readonly #timer = setInterval(() => this.#check(), CHECK_MS).unref();
  #acceptedCount = 0;
  #checkedAtTurn = turnsSoFar();
  #calmChecks = 0;

  constructor(server: Listening) {
    this.#server = server;
    server.on('connection', this.#onAccepted);
  }

  readonly #onAccepted = (): void => {
    this.#acceptedCount++;
  };

  #check(): void {
    const turn = turnsSoFar();
    const isBehind = this.#acceptedCount > BEHIND_SHARE * (turn - this.#checkedAtTurn);
    this.#checkedAtTurn = turn;
    this.#acceptedCount = 0;
    if (isBehind) {
      this.#calmChecks = 0;
      if (this.abandonedCount >= ABANDONED_MIN) this.#setShort(true);
      return;
    }
    this.abandonedCount = 0;
    if (++this.#calmChecks < CALM_CHECKS) return;
    this.#setShort(false);
    clearInterval(this.#timer);
    this.#server.off('connection', this.#onAccepted);
    watches.delete(this.#server);
  }

  /** A further listen(2) changes only the limit, and keeps the queued connections. Node has no public method for it. */
  #setShort(isShort: boolean): void {
    if (isShort !== this.isShort) this.#server._handle?.listen?.(isShort ? SHORT_BACKLOG : ACCEPT_BACKLOG);
    this.isShort = isShort;
  }
}
