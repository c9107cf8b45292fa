import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import net from 'node:net';
import { Duplex } from 'node:stream';
import tls from 'node:tls';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { CALM_CHECKS, CHECK_MS, SHORT_BACKLOG } from '../../protocols/net/accept-backlog.ts';
import { LOCAL_SOCKETS } from '../../protocols/net/socket-source.ts';
import { TlsHandshaker } from '../../protocols/net/tls-handshaker.ts';

const CROWD = 100;
/** Above Node's default backlog. */
const BURST = 600;

/** @param onAccepted called with the number of connections so far */
async function listen(onAccepted = (_count: number) => {}) {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  const hello = await new Promise<Buffer>((write) =>
    tls.connect({ socket: new Duplex({ read() {}, write }) }),
  );
  const handshaker = new TlsHandshaker({});
  let acceptedCount = 0;
  const failures = new Set<string>();
  const onSocket = (socket: net.Socket) => {
    handshaker.accept(
      socket.on('error', () => {}),
      { onSecure() {}, onFailed: ({ reason }) => failures.add(reason) },
    );
    onAccepted(++acceptedCount);
  };
  const { port, close } = await LOCAL_SOCKETS.bind(
    { host: '127.0.0.1', port: 0, socketOptions: {} },
    { onSocket, onError() {} },
  );
  onTestFinished(() => void close());

  const giveUp = (bytes = hello) => once(net.connect(port, '127.0.0.1').end(bytes).resume(), 'close');

  /** Connects a burst without a turn of the event loop. A listening socket's `rx_queue` is the length of its accept queue. */
  async function expectQueueOf(limit: number): Promise<void> {
    const clients = Array.from({ length: BURST }, () => net.connect(port, '127.0.0.1'));
    await new Promise((resolve) => process.nextTick(resolve));
    const hex = port.toString(16).toUpperCase().padStart(4, '0');
    const row = new RegExp(`0100007F:${hex} 0+:0000 0A \\w+:(\\w+)`).exec(
      readFileSync('/proc/self/net/tcp', 'latin1'),
    );
    for (const client of clients) client.destroy();
    const kernelLimit = Number(readFileSync('/proc/sys/net/core/somaxconn', 'latin1'));
    expect(Number.parseInt(row![1]!, 16)).toBe(Math.min(limit, kernelLimit + 1));
  }

  return { giveUp, expectQueueOf, failures };
}

/** A crowd connects and leaves. The hub checks its queue while a fifth of them are still in it. */
async function afterCrowd(bytes?: Buffer) {
  const hub = await listen((count) => count === 0.8 * CROWD && vi.advanceTimersByTime(CHECK_MS));
  await Promise.all(Array.from({ length: CROWD }, () => hub.giveUp(bytes)));
  return hub;
}

describe.runIf(process.platform === 'linux')('the accept queue of a TLS port (Linux only)', () => {
  it('is short while the hub is behind and clients give up, and the failures say so', async () => {
    const { expectQueueOf, failures } = await afterCrowd();
    await expectQueueOf(SHORT_BACKLOG + 1);
    expect([...failures]).toEqual([expect.stringContaining('the accept queue is short')]);
  });

  it('regains its length when the hub has caught up', async () => {
    const { expectQueueOf } = await afterCrowd();
    vi.advanceTimersByTime((1 + CALM_CHECKS) * CHECK_MS);
    await expectQueueOf(BURST);
  });

  it('ignores a crowd of health checks', async () => {
    await (await afterCrowd(Buffer.alloc(0))).expectQueueOf(BURST);
  });

  it('ignores clients that give up while the hub keeps pace', async () => {
    const { giveUp, expectQueueOf, failures } = await listen();
    for (let count = 0; count < CROWD; count++) await giveUp();
    vi.advanceTimersByTime(CHECK_MS);
    await expectQueueOf(BURST);
    expect([...failures]).toEqual([]);
  });
});
