// The entry point of an I/O thread. It owns listening and accepted sockets, and leaves limits and trust to the main thread.

import type { Socket } from 'node:net';
import { parentPort, workerData } from 'node:worker_threads';
import { scavengeDeadBuffers } from '../../../storage/base/buffer-scavenger.ts';
import { reportMissing } from '../../../storage/base/node-internals.ts';
import { descriptorOf } from '../socket-memory.ts';
import { type BindOptions, type BoundPort, LOCAL_SOCKETS } from '../socket-source.ts';
import { type SessionFinder, TlsHandshaker } from '../tls-handshaker.ts';
import { type Batch, type BatchHandler, BatchWriter, readBatch } from './batch.ts';
import { type Command, errorText, type IoEvent, QUEUED_BATCHES_MAX, type ServerCommand } from './messages.ts';
import { type RelayContext, type RelayOrigin, SocketRelay } from './socket-relay.ts';

const mainThread = parentPort!;
/** One shared counter: the batches that the main thread has not yet handled. */
const queuedBatches = workerData as Int32Array;
const boundPorts = new Map<number, BoundPort>();
const handshakers = new Map<number, TlsHandshaker>();
/** The handshakes of each server that wait for the main thread's session cache, oldest first. */
const sessionLookups = new Map<number, ((data: string | undefined) => void)[]>();
const relays = new Map<number, SocketRelay>();
const events = new BatchWriter<IoEvent>(post, setImmediate);
const context: RelayContext = { events, sharedReadBytes: 0, onClosed: (id) => relays.delete(id) };
let lastId = 0;

const commands: BatchHandler<Command> = {
  onBytes: (id, bytes) => relays.get(id)?.write(bytes),
  onMessage: (command) =>
    'server' in command ? handleServerCommand(command) : relays.get(command.id)?.handle(command),
};
mainThread.on('message', (batch: Batch<Command>) => readBatch(batch, commands));
reportMissing((field) => events.send({ type: 'internal-missing', field }));
// `polylog start` exposes the collector, but an embedding program may not.
if (globalThis.gc !== undefined) scavengeDeadBuffers(() => globalThis.gc!({ type: 'minor' }));

/** Node cannot pause accepting, so only blocking bounds the queue. The main thread never waits for this one. */
function post(batch: Batch<IoEvent>, transfer: ArrayBuffer[]): void {
  Atomics.add(queuedBatches, 0, 1);
  mainThread.postMessage(batch, transfer);
  while (Atomics.load(queuedBatches, 0) >= QUEUED_BATCHES_MAX)
    Atomics.wait(queuedBatches, 0, QUEUED_BATCHES_MAX);
}

function handleServerCommand(command: ServerCommand): void {
  const { server } = command;
  if (command.type === 'bind') void bind(server, command.options);
  else if (command.type === 'unbind') void unbind(server);
  else if (command.type === 'session-found') sessionLookups.get(server)?.shift()?.(command.data);
  else handshakers.set(server, new TlsHandshaker(command.settings, sessionFinderOf(server)));
}

function sessionFinderOf(server: number): SessionFinder {
  return (sessionId, onResult) => {
    const lookups = sessionLookups.get(server);
    if (lookups === undefined) return onResult(undefined);
    lookups.push(onResult);
    events.send({ type: 'find-session', server, sessionId });
  };
}

async function bind(server: number, options: BindOptions): Promise<void> {
  const origin = { isWebSocket: options.isWebSocket ?? false, handshaker: () => handshakers.get(server)! };
  try {
    const bound = await LOCAL_SOCKETS.bind(
      { ...options, socketOptions: { ...options.socketOptions, pauseOnConnect: true } },
      {
        onSocket: (socket) => accept(server, socket, origin),
        onError: (error) => events.send({ type: 'accept-failed', server, error: errorText(error) }),
      },
    );
    boundPorts.set(server, bound);
    sessionLookups.set(server, []);
    events.send({ type: 'bound', server, port: bound.port });
  } catch (error) {
    events.send({ type: 'bind-failed', server, error: errorText(error as Error) });
  }
}

async function unbind(server: number): Promise<void> {
  await boundPorts.get(server)?.close();
  boundPorts.delete(server);
  handshakers.delete(server);
  sessionLookups.delete(server);
  events.send({ type: 'unbound', server });
}

function accept(server: number, socket: Socket, origin: RelayOrigin): void {
  do lastId = (lastId + 1) | 0;
  while (relays.has(lastId));
  relays.set(lastId, new SocketRelay(lastId, socket, context, origin));
  const { remoteAddress, localAddress, localPort } = socket;
  events.send({
    type: 'accepted',
    server,
    id: lastId,
    endpoints: { remoteAddress, localAddress, localPort, descriptor: descriptorOf(socket) },
  });
}
