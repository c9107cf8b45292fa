// Loopback ports that stay free while their owner restarts.
import { randomInt } from 'node:crypto';
import { probeListen } from '../../../src/lifecycle/listen-probe.ts';

export const LOOPBACK = '127.0.0.1';

const issued = new Set<number>();

/** Chooses below the ephemeral range, where no outgoing connection can take the port. */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = randomInt(12_000, 32_000);
    if (issued.has(port)) continue;
    issued.add(port);
    if ((await probeListen({ host: LOOPBACK, port })) === undefined) return port;
  }
}

export const addressOf = (port: number): string => `${LOOPBACK}:${port}`;
