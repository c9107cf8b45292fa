import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';

const RETRY_MS = 1000;

/** Sends CONNECT on new sockets until one is accepted, as a device would. Resolves to undefined at the deadline. */
export async function connectDevice(
  open: () => Socket,
  packet: Buffer,
  deadlineMs = Number.POSITIVE_INFINITY,
): Promise<Socket | undefined> {
  while (performance.now() < deadlineMs) {
    const socket = open();
    socket.write(packet);
    const returnCode = await new Promise((resolve) => {
      socket.once('data', (connack) => resolve(connack[3]));
      for (const event of ['error', 'close', 'timeout']) socket.on(event, () => resolve(undefined));
    });
    if (returnCode === 0) return socket;
    socket.destroy();
    await delay(RETRY_MS);
  }
  return undefined;
}
