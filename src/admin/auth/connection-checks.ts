// Runs one login check at a time on each connection. Pipelined requests would otherwise fill the login queue of their address.
import type { Socket } from 'node:net';
import type { Login, LoginFailure } from '../../../protocols/port/index.ts';

type Result = Login | LoginFailure;

const CLOSED: LoginFailure = { failed: 'busy' };

export class ConnectionChecks {
  readonly #latest = new WeakMap<
    Socket,
    { readonly key: string | undefined; readonly result: Promise<Result> }
  >();

  /** @param key consecutive checks with the same key share one result */
  async run(socket: Socket, verify: () => Promise<Result>, key?: string): Promise<Result> {
    const previous = this.#latest.get(socket);
    if (key !== undefined && previous?.key === key) return previous.result;
    const start = () => untilClosed(socket, verify());
    const startIfOpen = () => (socket.destroyed ? CLOSED : start());
    const check = { key, result: previous?.result.then(startIfOpen, startIfOpen) ?? start() };
    this.#latest.set(socket, check);
    try {
      return await check.result;
    } finally {
      if (this.#latest.get(socket) === check) this.#latest.delete(socket);
    }
  }
}

/** The requests of a closed connection leave the memory budget, so they must not wait for a wrong password's delay. */
function untilClosed(socket: Socket, result: Promise<Result>): Promise<Result> {
  let onClose: () => void;
  return new Promise<Result>((resolve, reject) => {
    onClose = () => resolve(CLOSED);
    socket.once('close', onClose);
    result.then(resolve, reject);
  }).finally(() => socket.off('close', onClose));
}
