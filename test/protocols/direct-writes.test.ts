// Direct writes keep a socket's order, backpressure and errors, and never reach a closed descriptor.
import { once } from 'node:events';
import { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import {
  DIRECT_WRITE_BYTES_MAX,
  enableDirectWrites,
  totalBytesWritten,
} from '../../protocols/net/direct-writes.ts';
import { socketPair } from './socket-pair.ts';

async function connectedPair() {
  const { client, socket } = await socketPair();
  enableDirectWrites(socket);
  return { client, socket };
}

describe.skipIf(process.platform === 'win32')('a TCP socket', () => {
  it('bypasses the stream only for small buffers without a callback, and counts all bytes', async () => {
    const { client, socket } = await connectedPair();
    expect(socket.write(Buffer.from('a'))).toBe(true);
    expect([socket.bytesWritten, totalBytesWritten(socket)]).toEqual([0, 1]);
    socket.write('b');
    await new Promise((resolve) => socket.write(Buffer.from('c'), resolve));
    const large = 'd'.repeat(DIRECT_WRITE_BYTES_MAX + 1);
    socket.write(Buffer.from(large));
    socket.end();
    expect(String(await buffer(client))).toBe(`abc${large}`);
    expect([socket.bytesWritten, totalBytesWritten(socket)]).toEqual([2 + large.length, 3 + large.length]);
  });

  it('holds back writes while it is corked', async () => {
    const { client, socket } = await connectedPair();
    socket.cork();
    socket.write(Buffer.from('a'));
    expect(socket.writableLength).toBe(1);
    socket.uncork();
    socket.end();
    expect(String(await buffer(client))).toBe('a');
  });

  it.each([6001, DIRECT_WRITE_BYTES_MAX - 1])(
    'keeps the order of writes of %i bytes when the kernel is full, and drains',
    async (size) => {
      const { client, socket } = await connectedPair();
      const received = buffer(client);
      const sent = [];
      for (let round = 0; round < 2; round++) {
        do sent.push(Buffer.alloc(size, `${sent.length},`));
        while (socket.write(sent.at(-1)));
        await once(socket, 'drain');
      }
      socket.end();
      expect((await received).equals(Buffer.concat(sent))).toBe(true);
      expect(totalBytesWritten(socket)).toBe(sent.length * size);
    },
  );

  it('reports a reset as an error event', async () => {
    const { client, socket } = await connectedPair();
    const failed = once(socket, 'error');
    client.resetAndDestroy();
    while (socket.writable) socket.write(Buffer.from('a'));
    expect((await failed)[0].code).toMatch(/^(EPIPE|ECONNRESET)$/);
  });

  it.each(['end', 'destroy'])('does not use its descriptor after %s()', async (close) => {
    const [{ socket }, other] = [await connectedPair(), await connectedPair()];
    socket.on('error', () => {})[close]();
    // Stands for a later connection that has received the same number.
    socket.descriptor = other.socket.descriptor;
    socket.write(Buffer.from('secret'));
    other.socket.end();
    expect(String(await buffer(other.client))).toBe('');
  });
});

it('leaves other streams unchanged, such as TLS and sockets without a descriptor', async () => {
  const { client } = await connectedPair();
  Object.setPrototypeOf(client, class extends Socket {}.prototype);
  for (const stream of [client, new Socket(), new PassThrough()]) {
    enableDirectWrites(stream);
    expect(Object.hasOwn(stream, 'write')).toBe(false);
  }
});
