// A TCP proxy that limits, delays and cuts connections. Its buffer is unbounded, so a sender cannot see its progress.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

const SEGMENT_BYTES = 1400;

export interface LinkQuality {
  readonly bytesPerSecond?: number;
  readonly roundTripMs?: number;
  /** Cuts each connection when it has carried this much to the target. */
  readonly cutAfterBytes?: number;
  /** The target does not notice when a client's connection is cut or closed. */
  readonly hidesCuts?: boolean;
}

export async function startPoorLink(targetPort: number, quality: LinkQuality = {}) {
  const { bytesPerSecond = Infinity, roundTripMs = 0, cutAfterBytes = Infinity } = quality;
  const sockets = new Set<Socket>();
  const hidden = new WeakSet<Socket>();
  const silenced = new WeakSet<Socket>();

  function carry(source: Socket, sink: Socket, onCarried: (bytes: number) => void): void {
    let idleAtMs = 0;
    let last = Promise.resolve();
    const enqueue = (bytes: number, deliver: () => void) => {
      idleAtMs = Math.max(idleAtMs, performance.now()) + (1000 * bytes) / bytesPerSecond;
      const dueMs = idleAtMs + roundTripMs / 2;
      last = last.then(async () => {
        if (!sink.destroyed && dueMs > performance.now()) await sleep(dueMs - performance.now());
        if (!sink.destroyed && !silenced.has(sink)) deliver();
      });
    };
    sockets.add(source.setNoDelay().on('error', () => undefined));
    source.on('data', (chunk: Buffer) => {
      for (let at = 0; at < chunk.length; at += SEGMENT_BYTES) {
        const segment = chunk.subarray(at, at + SEGMENT_BYTES);
        enqueue(segment.length, () => {
          sink.write(segment);
          onCarried(segment.length);
        });
      }
    });
    source.once('close', () => {
      sockets.delete(source);
      if (!hidden.has(sink)) enqueue(0, () => sink.destroySoon());
    });
  }

  const server = createServer((client) => {
    if (link.isDown) return void client.destroy();
    link.connections++;
    const target = connect(link.targetPort, '127.0.0.1');
    if (quality.hidesCuts) hidden.add(target);
    let carriedBytes = 0;
    carry(target, client, () => link.onReturned());
    carry(client, target, (bytes) => {
      link.sentBytes += bytes;
      carriedBytes += bytes;
      if (carriedBytes >= cutAfterBytes) for (const socket of [client, target]) socket.destroy();
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const link = {
    port: (server.address() as AddressInfo).port,
    targetPort,
    /** Refuses new connections. */
    isDown: false,
    connections: 0,
    /** Bytes carried to the target. */
    sentBytes: 0,
    /** Called for each segment that is carried to a client. */
    onReturned(): void {},
    /** Discards everything on the open connections from now on, as when a device loses power. */
    silence(): void {
      for (const socket of sockets) silenced.add(socket);
    },
    cut(): void {
      for (const socket of sockets) if (!hidden.has(socket)) socket.destroy();
    },
    close(): void {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
  return link;
}
