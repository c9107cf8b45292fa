// A Unix socket on which a supervisor requests a reload. Unlike SIGHUP it returns the result, and unlike the admin API it
// needs no password: only the hub's user and root can connect. A request is one byte, and the response is JSON.
import { once } from 'node:events';
import { lstat, unlink } from 'node:fs/promises';
import { connect, createServer, type Server } from 'node:net';
import { resolve } from 'node:path';
import { json } from 'node:stream/consumers';
import type { Configuration } from '../../config/configuration.ts';
import { type ReloadOutcome, toReloadOutcome } from '../../config/reload-outcome.ts';
import { CommandError } from '../command-error.ts';
import { EXIT } from '../terminal/cli-io.ts';

const RELOAD = 'r';
const FORCED_RELOAD = 'f';
const CONNECTIONS_MAX = 16;
/** A reload can wait `storage.flush_timeout` for a pool volume. */
const TIMEOUT_MS = 90_000;

/** Call before anything else creates files, because this briefly changes the umask. */
export async function serveReloads(
  path: string,
  configuration: Pick<Configuration, 'reload'>,
): Promise<Server> {
  const server = createServer((socket) => {
    const close = () => void socket.destroy();
    socket.unref().on('error', close).setTimeout(TIMEOUT_MS, close);
    socket.setEncoding('latin1').once('data', (request: string) => {
      if (request !== RELOAD && request !== FORCED_RELOAD) return close();
      configuration
        .reload({ force: request === FORCED_RELOAD })
        .then((result) => socket.end(JSON.stringify(toReloadOutcome(result))), close);
    });
  });
  server.maxConnections = CONNECTIONS_MAX;
  // Node would take a name of only digits for a TCP port.
  const address = resolve(path);
  if (await isAbandonedSocket(address)) await unlink(address);
  const umask = process.umask(0o177);
  server.listen(address);
  process.umask(umask);
  await once(server, 'listening');
  // A failed accept is reported by the client.
  return server.on('error', () => {}).unref();
}

async function isAbandonedSocket(path: string): Promise<boolean> {
  if (!(await lstat(path).catch(() => undefined))?.isSocket()) return false;
  const socket = connect({ path });
  try {
    await once(socket, 'connect');
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ECONNREFUSED';
  } finally {
    socket.destroy();
  }
}

/** @throws CommandError */
export async function requestReload(path: string, isForced: boolean): Promise<ReloadOutcome> {
  const socket = connect({ path });
  socket.setTimeout(TIMEOUT_MS, () => socket.destroy(new Error(`timed out after ${TIMEOUT_MS / 1000} s`)));
  socket.write(isForced ? FORCED_RELOAD : RELOAD);
  try {
    return (await json(socket)) as ReloadOutcome;
  } catch (error) {
    const reason = error instanceof SyntaxError ? 'the connection was closed' : (error as Error).message;
    throw new CommandError(
      `No response from a hub at ${path}: ${reason}. Check that it was started with this POLYLOG_RELOAD_SOCKET.`,
      EXIT.unreachable,
    );
  }
}
