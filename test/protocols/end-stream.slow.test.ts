import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { endStream } from '../../protocols/net/end-stream.ts';

test.each([
  { bytes: 1000, hasPeerEnded: true, closesAtOnce: true },
  { bytes: 1000, hasPeerEnded: false, closesAtOnce: false },
  { bytes: 48 << 20, hasPeerEnded: true, closesAtOnce: false },
])('the peer receives all output before the end: %j', async ({ bytes, hasPeerEnded, closesAtOnce }) => {
  const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const client = connect(server.address().port, '127.0.0.1');
  const [socket] = await once(server, 'connection');
  socket.resume();
  if (hasPeerEnded) {
    client.end();
    await once(socket, 'end');
  }
  socket.write(Buffer.alloc(bytes));
  endStream(socket);
  expect(socket.destroyed).toBe(closesAtOnce);
  expect((await buffer(client)).length).toBe(bytes);
});
