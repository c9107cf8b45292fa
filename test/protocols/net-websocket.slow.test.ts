// The WebSocket stream of a listener, on the main thread and on an I/O thread.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { WebSocket } from 'ws';
import { Listener } from '../../protocols/net/listener.ts';
import type { ClientSocket } from '../../protocols/net/socket-source.ts';
import { IoThreads } from '../../protocols/net/threads/io-threads.ts';
import { READ_WINDOW_BYTES_MAX } from '../../protocols/net/threads/messages.ts';
import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import { pollSockets } from '../../storage/base/event-loop.ts';
import { recordingLogger } from '../helpers/hub.ts';

const HOST = '127.0.0.1';
const MIB = 1024 * 1024;
/** More than the kernel's buffers hold. */
const BULK_BYTES = 16 * MIB;

const poll = (stream: ClientSocket) => stream.pollInput?.() ?? pollSockets();

describe.each([0, 1])('a WebSocket stream with %i I/O threads', (threadCount) => {
  const log = recordingLogger([]);
  let onStream: (stream: ClientSocket) => void;
  const listener = new Listener(
    { name: 'ws', host: HOST, port: 0, connectionsMax: 10 },
    {
      protocol: 'test',
      clock: SYSTEM_CLOCK,
      log,
      source: threadCount > 0 ? new IoThreads(threadCount, SYSTEM_CLOCK, log) : undefined,
      webSocketSettings: () => ({
        host: HOST,
        origins: [],
        subprotocols: ['test'],
        messageBytesMax: MIB,
        unreadBytesMax: 1024,
      }),
      onConnection: (stream) => onStream(stream),
      onDropped: () => undefined,
      onError: () => undefined,
    },
  );
  beforeAll(() => listener.bind());
  afterAll(() => listener.drain(0));

  const nextStream = () =>
    new Promise<ClientSocket>((resolve) => {
      onStream = resolve;
    });

  async function open() {
    const accepted = nextStream();
    const client = new WebSocket(`ws://${HOST}:${listener.view.port}`, 'test');
    onTestFinished(() => client.terminate());
    const [[response]] = await Promise.all([once(client, 'upgrade'), once(client, 'open')]);
    return { client, clientSocket: response.socket, stream: await accepted };
  }

  it('stops reading while paused, and keeps every byte across a Close frame', async () => {
    const { client, stream } = await open();
    stream.pause();
    const sent = Buffer.alloc(BULK_BYTES, randomBytes(65_521));
    for (let at = 0; at < sent.length; at += 10_000) client.send(sent.subarray(at, at + 10_000));
    client.close();
    let readBytes: number;
    do {
      readBytes = stream.bytesRead;
      await poll(stream);
      await poll(stream);
    } while (stream.bytesRead > readBytes || readBytes === 0);
    expect(stream.readableLength).toBeLessThan(READ_WINDOW_BYTES_MAX + 256 * 1024);
    expect(stream.isClosing).toBe(false);
    expect(Buffer.concat(await stream.toArray()).equals(sent)).toBe(true);
    expect(stream.isClosing).toBe(true);
  });

  it('reports an incomplete message that is larger than the read window', async () => {
    const { client, stream } = await open();
    client.send(Buffer.alloc(MIB - 1), { fin: false });
    while (stream.partialBytes! < MIB) await once(stream, 'partial');
    client.send(Buffer.alloc(1));
    const [message] = await once(stream, 'data');
    expect([message.length, stream.partialBytes]).toEqual([MIB, 0]);
  });

  // Node passes another stream than the socket for such a request.
  it.each(['Content-Length: 100', 'Transfer-Encoding: chunked'])(
    'answers an upgrade request with "%s", and survives a reset behind it',
    async (header) => {
      const accepted = nextStream();
      const client = connect(listener.view.port, HOST);
      const lines = [
        'GET / HTTP/1.1',
        `Host: ${HOST}`,
        'Connection: Upgrade',
        'Upgrade: websocket',
        'Sec-WebSocket-Version: 13',
        `Sec-WebSocket-Key: ${randomBytes(16).toString('base64')}`,
        'Sec-WebSocket-Protocol: test',
        header,
      ];
      client.write(`${lines.join('\r\n')}\r\n\r\n`);
      const response = `${await once(client, 'data')}`;
      expect(response).toMatch(/^HTTP\/1.1 (101|400) /);
      if (response.includes(' 101 ')) await accepted;
      client.resetAndDestroy();
      await open();
    },
  );

  it('closes on a ping from a client that does not read', async () => {
    const { client, stream } = await open();
    client.pause();
    stream.write(Buffer.alloc(BULK_BYTES));
    await poll(stream);
    expect(stream.destroyed).toBe(false);
    client.ping();
    await new Promise((resolve) => stream.once('close', resolve));
  });
});
