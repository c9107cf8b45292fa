// Connects a fleet of devices with distinct passwords to a newly started hub, all at once. Meanwhile a connected client
// measures the latency from publish to delivery.
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { generate } from 'mqtt-packet';
import { formatScramHashes, SCRAM_ITERATIONS_MIN } from '../../src/config/definitions/password-hashes.ts';
import { deriveScramHash } from '../../src/security/users/hashing.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { connectDevice } from './device-connection.ts';
import { sampleLatency } from './latency-samples.ts';
import type { Probe } from './probe.ts';
import type { Result } from './scenario.ts';
import { ANONYMOUS_LISTENER, BENCH_RULE, startSecuredHub } from './secured-hub.ts';

const DEVICES = 5000;
/** Devices started per event-loop iteration, so that starting them does not delay the latency samples. */
const DEVICES_PER_STEP = 20;
const GIVE_UP_MS = 90_000;

const passwordOf = (name: string): string => `password-of-${name}`;

export const loginStorm: Probe = {
  name: '5,000 devices reconnect with passwords',
  metric: 'ms',
  targets: [
    { metric: 'ms', atMost: 60_000 },
    { metric: 'p99Ms', atMost: 100 },
  ],
  isOnce: true,
  async open({ directory, scale }) {
    const names = Array.from({ length: Math.ceil(DEVICES * scale) }, (_, index) => `device-${index}`);
    const users = (await Promise.all(names.map(userSection))).join('');
    const runner = (listener: string, sections: string) => async () => {
      const hub = await startSecuredHub(join(directory, 'hub'), listener, sections);
      return measure(hub.mqttPort!, names).finally(hub.stop);
    };
    const runners = { 'no security': runner('', ''), hub: runner(ANONYMOUS_LISTENER, users + BENCH_RULE) };
    return { runners, close: async () => undefined };
  },
};

async function userSection(name: string): Promise<string> {
  const parameters = {
    kind: 'scram-sha-256',
    iterations: SCRAM_ITERATIONS_MIN,
    salt: Buffer.alloc(16, name),
  } as const;
  const hash = formatScramHashes([await deriveScramHash(passwordOf(name), parameters)]);
  return `[[user]]\nname = "${name}"\npassword_hash = "${hash}"\n`;
}

async function measure(port: number, names: readonly string[]): Promise<Result> {
  let sockets: Socket[] = [];
  const result = await sampleLatency(await mqttJsOn(port, 5), async () => {
    const deadlineMs = performance.now() + GIVE_UP_MS;
    const logins: Promise<Socket | undefined>[] = [];
    for (const name of names) {
      logins.push(logIn(port, name, deadlineMs));
      if (logins.length % DEVICES_PER_STEP === 0) await delay(1);
    }
    sockets = (await Promise.all(logins)).filter((socket) => socket !== undefined);
  });
  for (const socket of sockets) socket.destroy();
  if (sockets.length < names.length)
    throw new Error(`${sockets.length} of ${names.length} devices connected`);
  return result;
}

function logIn(port: number, name: string, deadlineMs: number): Promise<Socket | undefined> {
  const packet = generate({
    cmd: 'connect',
    clientId: name,
    username: name,
    password: Buffer.from(passwordOf(name)),
  });
  return connectDevice(() => connect({ port, host: '127.0.0.1', timeout: GIVE_UP_MS }), packet, deadlineMs);
}
