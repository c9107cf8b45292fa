// Memory charged for HTTP bodies without a declared length.
import { once } from 'node:events';
import { createServer, type IncomingMessage, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { chargeConnections, memoryOf } from '../../../src/admin/http/request-memory.ts';
import { ClientBuffers } from '../../../storage/base/client-buffers.ts';

const MIB = 1024 * 1024;

it('charges a chunked body as it arrives, and refuses another only when its owner has no room', async () => {
  const buffers = new ClientBuffers(6 * MIB, { setTimer: () => ({ cancel: () => {} }) as never });
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => {
    server.close().closeAllConnections();
  });
  chargeConnections(server, buffers, () => {});
  await once(server, 'listening');
  const upload = async (bytes: number): Promise<void> => {
    const { port } = server.address() as AddressInfo;
    const outgoing = request({ host: '127.0.0.1', port, method: 'POST', agent: false });
    outgoing.on('error', () => {}).write('x');
    const [raw] = (await once(server, 'request')) as [IncomingMessage];
    memoryOf({ raw }).admitChunkedBody();
    outgoing.end(Buffer.alloc(bytes));
    await once(raw.resume(), 'end');
  };
  for (let count = 0; count < 20; count++) await upload(100);
  expect(buffers.byteLength).toBeLessThan(MIB);
  await upload(3 * MIB);
  expect(buffers.byteLength).toBeGreaterThan(3 * MIB);
  await expect(upload(100)).rejects.toThrow('no memory is free');
});
