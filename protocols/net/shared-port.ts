// Several listening sockets on one port (SO_REUSEPORT). The kernel spreads new connections over them.

import type { Socket } from 'node:net';
import { bindSharedQueue } from './shared-queue.ts';
import {
  type AcceptHandler,
  type BindOptions,
  type BoundPort,
  type ClientSocket,
  LOCAL_SOCKETS,
  type SocketSource,
} from './socket-source.ts';
import { HANDSHAKES_PER_TURN } from './tls-handshaker.ts';

export const HAS_REUSE_PORT = process.platform === 'linux';

/** No more than can be served, so that the rest of a fleet waits in the kernel, where no timeout runs. */
export const ACCEPTS_PER_TURN = HANDSHAKES_PER_TURN;

/**
 * Sockets of the calling thread, for a listener whose clients all reconnect together. libuv accepts one connection per
 * listening socket and turn of the event loop. A busy hub has few turns, so with one socket a fleet would return slowly,
 * and every device would pay for its own flushes.
 */
export const FLEET_SOCKETS: SocketSource<Socket> = {
  ...LOCAL_SOCKETS,
  bind(options, handler) {
    if (!HAS_REUSE_PORT) return LOCAL_SOCKETS.bind(options, handler);
    if (options.keepsOrder) return bindSharedQueue(ACCEPTS_PER_TURN, options, handler);
    const binds = Array.from({ length: ACCEPTS_PER_TURN }, () => LOCAL_SOCKETS.bind);
    return bindShared(binds, options, handler);
  },
};

type Bind<S> = (options: BindOptions, handler: AcceptHandler<S>) => Promise<BoundPort>;

/** Binds the port once with each function. If one fails, none stays bound. Requires {@link HAS_REUSE_PORT}. */
export async function bindShared<S extends ClientSocket>(
  [bindFirst, ...bindOthers]: readonly Bind<S>[],
  options: BindOptions,
  handler: AcceptHandler<S>,
): Promise<BoundPort> {
  // The first socket accepts clients while the others are binding. A failure must not wait for them to leave.
  let earlySockets: S[] | undefined = [];
  const onSocket = (socket: S): void => {
    earlySockets?.push(socket);
    handler.onSocket(socket);
  };
  // The first socket claims the port and holds it, so that no other process can take it meanwhile.
  const first = await bindFirst!({ ...options, reusePort: true, claimsPort: true }, { ...handler, onSocket });
  const shared = { ...options, port: first.port, reusePort: true };
  const results = await Promise.allSettled(bindOthers.map((bind) => bind(shared, { ...handler, onSocket })));
  const close = async (): Promise<void> => {
    await Promise.all([
      first.close(),
      ...results.map((result) => result.status === 'fulfilled' && result.value.close()),
    ]);
  };
  const failure = results.find((result) => result.status === 'rejected');
  if (failure === undefined) {
    earlySockets = undefined;
    return { port: first.port, close };
  }
  const closed = close();
  for (const socket of earlySockets) socket.destroy();
  await closed;
  throw failure.reason;
}
