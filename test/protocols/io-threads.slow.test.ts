// What is specific to I/O threads. With POLYLOG_TEST_IO_THREADS, the listener and end-to-end tests run on them too.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import net from 'node:net';
import { buffer } from 'node:stream/consumers';
import type { Worker } from 'node:worker_threads';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { type ClientSocket, LOCAL_SOCKETS } from '../../protocols/net/socket-source.ts';
import { IoThreads } from '../../protocols/net/threads/io-threads.ts';
import { READ_WINDOW_BYTES_MAX } from '../../protocols/net/threads/messages.ts';
import { automaticIoThreads, ioThreadsSchema } from '../../src/config/io-threads.ts';
import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import { recordingLogger } from '../helpers/hub.ts';

const HOST = '127.0.0.1';
const GIB = 1024 ** 3;
const WAIT_MS = 15_000;

function startThreads(count: number) {
  const logged: string[] = [];
  const workers: Worker[] = [];
  const onWorker = (worker: Worker) => void workers.push(worker);
  process.on('worker', onWorker);
  onTestFinished(() => void process.off('worker', onWorker));
  const threads = new IoThreads(count, SYSTEM_CLOCK, recordingLogger(logged));
  const listen = async (onSocket: (socket: ClientSocket) => void, port = 0) => {
    const sockets: ClientSocket[] = [];
    const bound = await threads.bind(
      { host: HOST, port, socketOptions: { allowHalfOpen: true } },
      {
        onSocket: (socket) => {
          sockets.push(socket.on('error', () => undefined));
          onSocket(socket);
        },
        onError: (error) => logged.push(error.message),
      },
    );
    onTestFinished(async () => {
      for (const socket of sockets) socket.destroy();
      await bound.close();
    });
    return bound.port;
  };
  return { threads, logged, workers, listen };
}

const connect = (port: number) => net.connect({ port, host: HOST }).on('error', () => undefined);

/** Resolves with whether the connection echoes a byte instead of closing. */
function echoes(socket: net.Socket): Promise<boolean> {
  if (socket.destroyed) return Promise.resolve(false);
  return new Promise((resolve) => {
    socket.once('data', () => resolve(true)).once('close', () => resolve(false));
    socket.write('x');
  });
}

describe('an I/O thread', () => {
  it('applies backpressure in both directions, and keeps every byte across a half-close', async () => {
    const accepted: ClientSocket[] = [];
    const port = await startThreads(1).listen((socket) => accepted.push(socket.pipe(socket)));
    // More than the kernel's buffers hold.
    const sent = Buffer.alloc(48 * 1024 * 1024, randomBytes(65_521));
    const client = connect(port).end(sent);
    await vi.waitFor(() => expect(accepted).toHaveLength(1), WAIT_MS);
    const socket = accepted[0]!;
    let readBytes: number;
    do {
      readBytes = socket.bytesRead;
      await socket.pollInput!();
      await socket.pollInput!();
    } while (socket.bytesRead > readBytes || !socket.isPaused());
    expect(readBytes).toBeLessThan(sent.length);
    expect(socket.readableLength).toBeLessThan(READ_WINDOW_BYTES_MAX + 256 * 1024);
    expect(socket.writableLength).toBeGreaterThan(0);
    expect((await buffer(client)).equals(sent)).toBe(true);
  });

  it('reports a FIN behind the first bytes by the end of a poll', async () => {
    const accepted = new EventTarget();
    let socket: ClientSocket | undefined;
    const port = await startThreads(1).listen((next) => {
      socket = next.resume();
      accepted.dispatchEvent(new Event('socket'));
    });
    for (let round = 0; round < 20; round++) {
      const client = connect(port);
      await once(accepted, 'socket');
      await once(client.end('CONNECT'), 'finish');
      await socket!.pollInput!();
      expect([socket!.bytesRead, socket!.readableEnded]).toEqual([7, true]);
    }
  });

  it('closes only its own connections when it dies, and is replaced', async () => {
    const { threads, logged, workers, listen } = startThreads(2);
    const ports = await Promise.all([0, 1].map(() => listen((socket) => socket.pipe(socket))));
    const connectMany = () => Array.from({ length: 40 }, (_, index) => connect(ports[index % 2]!));
    const clients = connectMany();
    expect(await Promise.all(clients.map(echoes))).not.toContain(false);

    await workers[0]!.terminate();
    const lost = (await Promise.all(clients.map(echoes))).filter((isOpen) => !isOpen).length;
    expect(lost).toBeGreaterThan(0);
    expect(lost).toBeLessThan(clients.length);
    expect(logged).toEqual([expect.stringContaining(`error io-thread-failed {"connections":${lost},`)]);
    expect([threads.failures, threads.runningCount, workers.length]).toEqual([1, 2, 3]);
    // The port refuses connections until the new thread has bound it.
    await vi.waitFor(
      async () => expect(await Promise.all(connectMany().map(echoes))).not.toContain(false),
      WAIT_MS,
    );
  });

  it('reports a port that is in use, and exits', async () => {
    const { threads, listen } = startThreads(2);
    const other = await LOCAL_SOCKETS.bind(
      { host: HOST, port: 0, socketOptions: {} },
      { onSocket: (socket) => socket.destroy(), onError: () => undefined },
    );
    onTestFinished(() => other.close());
    await expect(listen(() => undefined, other.port)).rejects.toMatchObject({ code: 'EADDRINUSE' });
    expect([threads.failures, threads.runningCount]).toEqual([0, 0]);
  });

  it("does not share a port with another hub's threads", async () => {
    const port = await startThreads(2).listen(() => undefined);
    await expect(startThreads(2).listen(() => undefined, port)).rejects.toMatchObject({ code: 'EADDRINUSE' });
  });
});

describe('server.io_threads', () => {
  it.each([
    [2, 64, 0],
    [3, 64, 1],
    [4, 64, 2],
    [64, 64, 2],
    [64, 0.75, 1],
    [64, 0.25, 0],
  ])('"auto" with %i cores and %f GiB gives %i', (cores, gibibytes, expected) => {
    expect(automaticIoThreads(gibibytes * GIB, cores)).toBe(expected);
  });

  it('takes "auto" or a count, which an override gives as text', () => {
    const parse = (input: unknown) => ioThreadsSchema.safeParse(input).data;
    expect(['auto', 0, 3, '3'].map(parse)).toEqual(['auto', 0, 3, 3]);
    expect(['many', '', -1, 1.5, 65, true].map(parse)).toEqual(Array(6).fill(undefined));
  });
});
