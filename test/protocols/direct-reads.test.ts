// Direct reads keep a socket's order, backpressure and errors, and never overwrite a chunk.

import { randomBytes } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { PassThrough } from 'node:stream';
import { connect, TLSSocket } from 'node:tls';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { readChunks, SMALL_CHUNKS_MIN } from '../../protocols/net/direct-reads.ts';
import { nextTurn, pollSockets } from '../../storage/base/event-loop.ts';
import { SLAB_VIEW_BYTES_MAX } from '../../storage/base/slabs.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { untilTrue } from '../helpers/wait.ts';
import { socketPair } from './socket-pair.ts';

function collect(stream) {
  const chunks = [];
  const events = new EventEmitter();
  readChunks(stream, (chunk) => events.emit('chunk', chunks.push(chunk)));
  return { chunks, next: () => once(events, 'chunk'), bytes: () => Buffer.concat(chunks) };
}

async function tcpPair() {
  const { client, socket } = await socketPair();
  return { client, socket, link: client };
}

async function tlsPair() {
  const { client: link, socket: accepted } = await socketPair();
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const { ca, server } = await createCertificates(directory.path);
  const socket = new TLSSocket(accepted, { isServer: true, cert: server.cert, key: server.key });
  const client = connect({ socket: link, ca, servername: 'localhost' });
  await Promise.all([once(client, 'secureConnect'), once(socket, 'secure')]);
  return { client, socket, link };
}

describe.skipIf(process.platform === 'win32').each([
  ['TCP', tcpPair],
  ['TLS', tlsPair],
])('a %s socket', (_name, newPair) => {
  /** A connection whose socket has had enough reads of `size` to change to direct reads. */
  async function usedPair(size = 1) {
    const { client, socket, link } = await newPair();
    const input = collect(socket);
    for (let count = 0; count < SMALL_CHUNKS_MIN; count++) {
      client.write(Buffer.alloc(size));
      await input.next();
    }
    input.chunks.length = 0;
    return { client, socket, link, input };
  }

  it.each([
    [SLAB_VIEW_BYTES_MAX, false],
    [SLAB_VIEW_BYTES_MAX + 1, true],
  ])('after reads of %i bytes, uses the stream: %s', async (size, usesStream) => {
    const { client, socket, input } = await usedPair(size);
    const push = vi.spyOn(socket, 'push');
    client.end('abc');
    await once(socket, 'end');
    expect([String(input.bytes()), socket.bytesRead]).toEqual(['abc', SMALL_CHUNKS_MIN * size + 3]);
    expect(push.mock.calls.some(([chunk]) => chunk !== null)).toBe(usesStream);
  });

  it('keeps chunks intact while it and another socket read more', async () => {
    const pairs = [await newPair(), await newPair()];
    const sizes = [
      ...Array(SMALL_CHUNKS_MIN).fill(2),
      1,
      127,
      128,
      ...Array(20).fill(SLAB_VIEW_BYTES_MAX),
      SLAB_VIEW_BYTES_MAX + 1,
      200_000,
    ];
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
    const { client, socket, input } = await usedPair();
    const sent = randomBytes(2_000_000);
    socket.pause().unshift(sent.subarray(0, 10));
    client.end(sent.subarray(10));
    await untilTrue(() => socket.readableLength >= socket.readableHighWaterMark);
    const { bytesRead } = socket;
    socket.read(0);
    await pollSockets();
    expect(bytesRead).toBeLessThan(socket.readableHighWaterMark + 64 * 1024);
    expect([socket.bytesRead, input.bytes().length]).toEqual([bytesRead, 0]);
    await once(socket.resume(), 'end');
    expect(input.bytes().equals(sent)).toBe(true);
  });

  it('reports a reset while it is paused', async () => {
    const { link, socket } = await usedPair();
    await nextTurn();
    socket.pause();
    link.resetAndDestroy();
    expect((await once(socket, 'error'))[0].code).toBe('ECONNRESET');
  });
});

it('reads any other stream through its events', async () => {
  const stream = new PassThrough();
  const input = collect(stream);
  await once(stream.end('abc'), 'end');
  expect(String(input.bytes())).toBe('abc');
});
