// Gives each caller of the admin API its share of the memory budget and the event loop.
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { resourceOwner } from '../../../protocols/access/owners.ts';
import type { Hub } from '../../../protocols/port/index.ts';
import { thread, yieldIfDue } from '../../../storage/base/scheduler.ts';
import { AdminError } from './errors.ts';
import type { HttpServer } from './http-server.ts';
import { chargeConnections, memoryOf, SMALL_BODY_BYTES } from './request-memory.ts';

/** Call it after adding the hook that authenticates requests. */
export function enforceFairUse(server: HttpServer, hub: Hub, logFields: (socket: Socket) => object): void {
  server.server.on('connection', () => thread.scheduler.noteAccepted());
  chargeConnections(server.server, hub.memory.buffers, (socket) =>
    hub.log.warn('admin-connection-closed', {
      ...logFields(socket),
      reason: 'memory budget exceeded by incomplete requests or unread responses',
    }),
  );

  // Runs after a route's own `onRequest` hook, in which it can refuse a caller before the body is read.
  server.addHook('preParsing', async (request) => {
    const { principal, headers, socket } = request;
    const owner = resourceOwner(hub.access, principal);
    const memory = memoryOf(request);
    memory.setOwner(owner);
    if (headers['transfer-encoding'] !== undefined) memory.admitChunkedBody();
    else memory.admitBody(Number(headers['content-length'] ?? 0));
    paceBody(request.raw, owner);
    await yieldIfDue('requests', owner);
    // Routes release their concurrency slots on `close`. If the client has disconnected, they would miss that event.
    if (socket.destroyed) throw new AdminError('request_timeout', 'the client has disconnected');
  });

  server.addHook('onSend', (request, _reply, payload, done) => {
    if (typeof payload === 'string' || Buffer.isBuffer(payload))
      memoryOf(request).hold('response', payload.length);
    done();
  });
}

/** Receives a large body in its owner's turns. Node would otherwise read up to 2 MiB per socket in one iteration. */
function paceBody(body: IncomingMessage, owner: string): void {
  let receivedBytes = 0;
  // Unlike `on`, this does not start the flow before the body parser listens.
  body.prependListener('data', ({ length }: Buffer | string) => {
    receivedBytes += length;
    const turn = receivedBytes > SMALL_BODY_BYTES ? yieldIfDue('produce', owner) : undefined;
    if (turn === undefined) return;
    body.pause();
    void turn.then(() => body.resume());
  });
}
