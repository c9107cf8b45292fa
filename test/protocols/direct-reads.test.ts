// Direct reads keep a socket's order, backpressure and errors, and never overwrite a chunk.
import { randomBytes } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { PassThrough } from 'node:stream';
import { describe, expect, it } from 'vitest';
import { readChunks, SLAB_CHUNK_BYTES_MAX } from '../../protocols/net/direct-reads.ts';
import { nextTurn, pollSockets } from '../../storage/base/event-loop.ts';
import { socketPair } from './socket-pair.ts';

function collect(stream) {
  const chunks = [];
  const events = new EventEmitter();
  readChunks(stream, (chunk) => events.emit('chunk', chunks.push(chunk)));
  return { next: () => once(events, 'chunk'), bytes: () => Buffer.concat(chunks) };
}

describe.skipIf(process.platform === 'win32')('a TCP socket', () => {
  it('bypasses the stream, and counts its bytes', async () => {
    const { client, socket } = await socketPair();
    const input = collect(socket);
    client.end('abc');
    await once(socket, 'end');
    expect([String(input.bytes()), socket.bytesRead, socket.readableDidRead]).toEqual(['abc', 3, false]);
  });

  it('keeps chunks intact while it and another socket read more', async () => {
    const pairs = [await socketPair(), await socketPair()];
    const sizes = [1, 127, 128, ...Array(20).fill(SLAB_CHUNK_BYTES_MAX), SLAB_CHUNK_BYTES_MAX + 1, 200_000];
    const transfers = pairs.map(async ({ client, socket }) => {
      const input = collect(socket);
      const sent = sizes.map((size) => randomBytes(size));
      for (const bytes of sent) {
        client.write(bytes);
        await input.next();
      }
      client.end();
      await once(socket, 'end');
      return { input, sent };
    });
    for (const { input, sent } of await Promise.all(transfers))
      expect(input.bytes().equals(Buffer.concat(sent))).toBe(true);
  });

  it('holds a bounded amount while it is paused, and then continues in order', async () => {
    const { client, socket } = await socketPair();
    const sent = randomBytes(2_000_000);
    socket.pause().unshift(sent.subarray(0, 10));
    const input = collect(socket);
    client.end(sent.subarray(10));
    while (socket.readableLength < socket.readableHighWaterMark) await nextTurn();
    const { bytesRead } = socket;
    socket.read(0);
    await pollSockets();
    expect(bytesRead).toBeLessThan(socket.readableHighWaterMark + 64 * 1024);
    expect([socket.bytesRead, input.bytes().length]).toEqual([bytesRead, 0]);
    await once(socket.resume(), 'end');
    expect(input.bytes().equals(sent)).toBe(true);
  });

  it('reports a reset while it is paused', async () => {
    const { client, socket } = await socketPair();
    collect(socket);
    await nextTurn();
    socket.pause();
    client.resetAndDestroy();
    expect((await once(socket, 'error'))[0].code).toBe('ECONNRESET');
  });
});

it('reads any other stream through its events', async () => {
  const stream = new PassThrough();
  const input = collect(stream);
  await once(stream.end('abc'), 'end');
  expect(String(input.bytes())).toBe('abc');
});
