// The latency of a connected client while 5,000 devices open TLS connections. The devices run in a child process, so
// that their handshakes do not delay the samples.
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect, createSecureContext } from 'node:tls';
import { connectAsync } from 'mqtt';
import { generate } from 'mqtt-packet';
import { createCertificates } from '../helpers/certificates.ts';
import { connectDevice } from './device-connection.ts';
import { sampleLatency } from './latency-samples.ts';
import type { Probe } from './probe.ts';
import { startSecuredHub } from './secured-hub.ts';

const DEVICES = 5000;
const GIVE_UP_MS = 90_000;
const CONNECTED = 'connected';

export const handshakeStorm: Probe = {
  name: 'a connected client during 5,000 TLS handshakes',
  metric: 'p99Ms',
  targets: [{ metric: 'p99Ms', atMost: 50 }],
  skipsWarmUp: true,
  async open({ directory, scale }) {
    const { toml, ca, caFile } = await createCertificates(directory);
    const runner = (threads: number) => async () => {
      const hub = await startSecuredHub(join(directory, 'hub'), toml, '', `io_threads = ${threads}`);
      let devices: ChildProcess | undefined;
      try {
        const client = await connectAsync(`mqtts://127.0.0.1:${hub.mqttPort}`, { ca, reconnectPeriod: 0 });
        const argv = [`${hub.mqttPort}`, `${Math.ceil(DEVICES * scale)}`, caFile];
        return await sampleLatency(client, async () => {
          devices = fork(import.meta.filename, argv, { timeout: GIVE_UP_MS });
          const [event] = await Promise.race([once(devices, 'message'), once(devices, 'exit')]);
          if (event !== CONNECTED) throw new Error('the devices exited before all had connected');
        });
      } finally {
        devices?.kill();
        await hub.stop();
      }
    };
    return { runners: { 'no threads': runner(0), hub: runner(1) }, close: async () => undefined };
  },
};

if (process.argv[1] === import.meta.filename) {
  const [port, devices, caFile] = process.argv.slice(2);
  // OpenSSL's own default. A host's configuration can prefer P-384, which more than doubles the cost on both sides.
  const secureContext = createSecureContext({ ca: readFileSync(caFile!), ecdhCurve: 'X25519' });
  const open = () => connect({ port: Number(port), host: '127.0.0.1', secureContext });
  await Promise.all(
    Array.from({ length: Number(devices) }, (_, index) =>
      connectDevice(open, generate({ cmd: 'connect', clientId: `device-${index}`, keepalive: 0 })),
    ),
  );
  // The devices stay connected until the samples have arrived.
  process.send!(CONNECTED);
}
