// Gives each caller of the admin API its share of the memory budget and the event loop.
import { TurnScheduler } from '../../../protocols/net/turn-scheduler.ts';
import { resourceOwner } from '../../../protocols/owners.ts';
import type { Hub } from '../../../protocols/port/index.ts';
import { AdminError } from './errors.ts';
import type { HttpServer } from './http-server.ts';
import { chargeConnections, memoryOf } from './request-memory.ts';

/** Call it after adding the hook that authenticates requests. */
export function enforceFairUse(server: HttpServer, hub: Hub): void {
  const turns = new TurnScheduler(hub.clock);
  chargeConnections(server.server, hub.memory.buffers);

  // Runs after a route's own `onRequest` hook, in which it can refuse a caller before the body is read.
  server.addHook('preParsing', async (request) => {
    const { principal, headers, socket } = request;
    const owner = resourceOwner(hub.access, principal);
    const memory = memoryOf(request);
    memory.setOwner(owner);
    if (headers['transfer-encoding'] !== undefined) memory.admitChunkedBody();
    else memory.admitBody(Number(headers['content-length'] ?? 0));
    await turns.wait(owner);
    // Routes release their concurrency slots on `close`. If the client has disconnected, they would miss that event.
    if (socket.destroyed) throw new AdminError('request_timeout', 'the client has disconnected');
  });

  server.addHook('onSend', (request, _reply, payload, done) => {
    if (typeof payload === 'string' || Buffer.isBuffer(payload))
      memoryOf(request).hold('response', payload.length);
    done();
  });
}
