// Listeners with several sockets on one port.

import { once } from 'node:events';
import { connect } from 'node:net';
import { expect, it, onTestFinished, vi } from 'vitest';
import {
  ACCEPTS_PER_TURN,
  bindShared,
  FLEET_SOCKETS,
  HAS_REUSE_PORT,
} from '../../protocols/net/shared-port.ts';
import { BACKLOG_MS } from '../../protocols/net/shared-queue.ts';
import { nextTurn } from '../../storage/base/event-loop.ts';

const ADDRESS = { host: '127.0.0.1', port: 0, socketOptions: {} };

async function listen(port = 0) {
  const accepted = { count: 0 };
  const bound = await FLEET_SOCKETS.bind(
    { ...ADDRESS, port },
    {
      onSocket(socket) {
        accepted.count++;
        socket.destroy();
      },
      onError: () => undefined,
    },
  );
  onTestFinished(() => bound.close());
  return { ...bound, accepted };
}

it('accepts several waiting connections per turn where the port can be shared', async () => {
  const { port, accepted } = await listen();
  const clients = Array.from({ length: 100 }, () => connect(port, ADDRESS.host).resume());
  let mostPerTurn = 0;
  while (accepted.count < clients.length) {
    const before = accepted.count;
    await nextTurn();
    mostPerTurn = Math.max(mostPerTurn, accepted.count - before);
  }
  expect(mostPerTurn).toBeGreaterThanOrEqual(HAS_REUSE_PORT ? ACCEPTS_PER_TURN / 2 : 1);
});

it('does not share its port with another listener, and closes all of its sockets', async () => {
  const { port, close } = await listen();
  await expect(listen(port)).rejects.toMatchObject({ code: 'EADDRINUSE' });
  await close();
  await expect(once(connect(port, ADDRESS.host), 'connect')).rejects.toMatchObject({ code: 'ECONNREFUSED' });
});

it('closes the bound sockets if another cannot be bound', async () => {
  const close = vi.fn(async () => undefined);
  const bind = async () => ({ port: 1883, close });
  const binds = [bind, () => Promise.reject(new Error('too many open files')), bind];
  await expect(bindShared(binds, ADDRESS, { onSocket() {}, onError() {} })).rejects.toThrow('open files');
  expect(close).toHaveBeenCalledTimes(2);
});

it.runIf(process.platform === 'linux')(
  'accepts a backlog in order, and several per turn (Linux only)',
  async () => {
    let nowMs = 0;
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => (nowMs += BACKLOG_MS));
    onTestFinished(() => clock.mockRestore());
    const accepted: unknown[] = [];
    const onError = vi.fn();
    const { port, close } = await FLEET_SOCKETS.bind(
      { ...ADDRESS, keepsOrder: true },
      {
        onSocket(socket) {
          accepted.push(socket.remotePort);
          socket.destroy();
        },
        onError,
      },
    );
    onTestFinished(close);
    for (let mostPerTurn = 0; mostPerTurn < ACCEPTS_PER_TURN; accepted.length = 0) {
      const clients = Array.from({ length: 24 }, () => connect(port, ADDRESS.host).resume());
      const ports = Promise.all(
        clients.map((client) => once(client, 'connect').then(() => client.localPort)),
      );
      while (accepted.length < clients.length) {
        const before = accepted.length;
        await nextTurn();
        mostPerTurn = Math.max(mostPerTurn, accepted.length - before);
      }
      expect(accepted).toEqual(await ports);
      expect(onError).not.toHaveBeenCalled();
    }
    await close();
    await expect(once(connect(port, ADDRESS.host), 'connect')).rejects.toMatchObject({
      code: 'ECONNREFUSED',
    });
  },
);

it('starts no second instance of an application that embeds Node', async () => {
  let nowMs = 0;
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => (nowMs += BACKLOG_MS));
  const { execPath } = process;
  process.execPath = '/missing/application';
  onTestFinished(() => {
    process.execPath = execPath;
    clock.mockRestore();
  });
  const onError = vi.fn();
  const { port, close } = await FLEET_SOCKETS.bind(
    { ...ADDRESS, keepsOrder: true },
    { onSocket: (socket) => socket.destroy(), onError },
  );
  onTestFinished(close);
  await Promise.all(Array.from({ length: 24 }, () => once(connect(port, ADDRESS.host).resume(), 'close')));
  expect(onError).not.toHaveBeenCalled();
});
