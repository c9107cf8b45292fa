// Routes release their concurrency slots and streams when the response emits `close`. Node omits that event for a
// pipelined response that is still queued when the connection closes, so this module emits it.
import type { Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';

export function closeQueuedResponses(server: Server): void {
  const queues = new WeakMap<Socket, Set<ServerResponse>>();

  function createQueue(socket: Socket): Set<ServerResponse> {
    const queue = new Set<ServerResponse>();
    queues.set(socket, queue);
    socket.once('close', () => {
      for (const response of queue) response.destroy().emit('close');
    });
    return queue;
  }

  server.prependListener('request', ({ socket }, response) => {
    if (response.socket !== null) return;
    const queue = queues.get(socket) ?? createQueue(socket);
    queue.add(response);
    response.once('socket', () => queue.delete(response));
  });
}
