// Loopback ports for programs that must know their address before they start, or keep it across a restart.
import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { probeListen } from '../../src/config/listen-probe.ts';

export const LOOPBACK = '127.0.0.1';

/** Chooses below the ephemeral range, where neither port 0 nor an outgoing connection can take the port. */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = randomInt(12_000, 32_000);
    if (await reservePort(port)) return port;
  }
}

/**
 * Reserves a TCP port until this process exits. Returns false if it is reserved or in use. The UDP port of the same
 * number is the lock, so parallel test workers cannot choose the port while its owner is not listening.
 */
export async function reservePort(port: number): Promise<boolean> {
  const lock = createSocket('udp4').unref();
  const error = await new Promise<NodeJS.ErrnoException | undefined>((resolve) =>
    lock.once('error', resolve).bind(port, LOOPBACK, () => resolve(probeListen({ host: LOOPBACK, port }))),
  );
  if (error === undefined) return true;
  lock.close();
  if (error.code === 'EADDRINUSE') return false;
  throw error;
}

export const addressOf = (port: number): string => `${LOOPBACK}:${port}`;

/** Returns an address that refuses connections. */
export const closedAddress = async (): Promise<string> => addressOf(await freePort());
