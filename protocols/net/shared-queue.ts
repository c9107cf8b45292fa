// Accepts several connections per turn of the event loop from one accept queue, and so in their order of arrival.
// libuv accepts one per descriptor and turn, so a listener that falls behind gets more descriptors for its socket.
import { spawn } from 'node:child_process';
import type { Server, Socket } from 'node:net';
import { noteMissing } from '../../storage/base/node-internals.ts';
import { hasNetworkMount } from '../../storage/base/relayed-process.ts';
import { timers } from '../../storage/base/timers.ts';
import {
  type AcceptHandler,
  type BindOptions,
  type BoundPort,
  boundPortOf,
  listen,
} from './socket-source.ts';

/** A listener has fallen behind when it has accepted a connection in each of this many turns, and for this long. */
const BACKLOG_TURNS = 4;
export const BACKLOG_MS = 250;
const COPY_TIMEOUT_MS = 30_000;
const ECHO_SCRIPT =
  "process.on('message', (count, handle) => { while (count-- > 0) process.send(count, handle); })";

export async function bindSharedQueue(
  descriptorCount: number,
  { host, port, socketOptions }: BindOptions,
  handler: AcceptHandler<Socket>,
): Promise<BoundPort> {
  const copies: Promise<Server | undefined>[] = [];
  let stopCopying: (() => Promise<void>) | undefined;
  const onError = (error: Error): void => handler.onError(error);
  const addDescriptors = (): void => {
    // In Electron or a single executable, the child could be a second instance of the application.
    if (!server.listening || !/\/node(js)?[-\d.]*$/.test(process.execPath)) return;
    const { _handle: original } = server as Server & { readonly _handle?: Server };
    if (original === undefined) {
      noteMissing('Server._handle');
      return;
    }
    try {
      stopCopying = copyHandle(original, descriptorCount - 1, onError, (handle) =>
        copies.push(listen({ handle }, socketOptions, handler).catch((error) => void onError(error))),
      );
    } catch (error) {
      onError(error as Error);
    }
  };
  // With a network mount, a spawn during an outage of its server would block this thread.
  const noteAccepted = hasNetworkMount() ? undefined : watchBacklog(addDescriptors);
  const server = await listen({ host, port }, socketOptions, {
    onSocket(socket) {
      noteAccepted?.();
      handler.onSocket(socket);
    },
    onError,
  });
  if (noteAccepted === undefined) addDescriptors();
  const first = boundPortOf(server);
  const closeCopy = (copy: Server | undefined) => copy && new Promise((resolve) => copy.close(resolve));
  return {
    port: first.port,
    async close() {
      await Promise.all([first.close(), stopCopying?.(), ...copies.map((copy) => copy.then(closeCopy))]);
    },
  };
}

/** Returns the function to call for each accepted connection. Calls `onBacklog` at most once. */
function watchBacklog(onBacklog: () => void): () => void {
  let isWatching = false;
  let hasAccepted = false;
  const endTurn = (turns: number, startMs: number): void => {
    if (!hasAccepted) isWatching = false;
    else if (turns >= BACKLOG_TURNS && performance.now() - startMs >= BACKLOG_MS) onBacklog();
    else timers.setImmediate(() => endTurn(turns + 1, startMs));
    hasAccepted = false;
  };
  return () => {
    hasAccepted = true;
    if (isWatching) return;
    isWatching = true;
    timers.setImmediate(() => endTurn(1, performance.now()));
  };
}

/**
 * Node has no dup(2), but each handle that arrives from another process has a new descriptor. The child gets the bare
 * handle, because it would accept connections on a `Server`. Returns a function that cancels the work.
 */
function copyHandle(
  original: Server,
  count: number,
  onError: (error: Error) => void,
  onCopy: (handle: object) => void,
): () => Promise<void> {
  const child = spawn(process.execPath, ['-e', ECHO_SCRIPT], {
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    env: { ...process.env, NODE_OPTIONS: '' },
    timeout: COPY_TIMEOUT_MS,
  });
  const closed = new Promise<void>((resolve) => child.once('close', () => resolve()));
  let isCancelled = false;
  child.on('error', (error) => isCancelled || onError(error));
  child.on('message', (remainingCount, handle) => {
    if (isCancelled) (handle as Server | undefined)?.close();
    else if (handle) onCopy(handle);
    if (remainingCount === 0) child.kill();
  });
  if (child.connected) child.send(count, original);
  return () => {
    isCancelled = true;
    child.kill();
    return closed;
  };
}
