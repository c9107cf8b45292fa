import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { run } from './child.ts';
import { freePort, LOOPBACK, reservePort } from './ports.ts';

async function listen(port: number): Promise<number> {
  const server = createServer().listen(port, LOOPBACK);
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

test('no process can reserve a chosen port, although its owner is not listening yet', async () => {
  const port = await freePort();
  const module = JSON.stringify(new URL('./ports.ts', import.meta.url));
  const script = `console.log(String(await (await import(${module})).reservePort(${port})))`;
  expect(`${await run(process.execPath, ['--input-type=module', '-e', script])}`).toBe('false\n');
  expect(await reservePort(port)).toBe(false);
  expect(await listen(port)).toBe(port);
});

test('a port with a listener cannot be reserved', async () => {
  expect(await reservePort(await listen(0))).toBe(false);
});
