// The slowest ordinary devices against the limits of a connection. test/docs/device-limits.test.ts lists the other limits.
import { connect as connectTcp } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createWebSocketStream, WebSocket } from 'ws';
import { tcpKeepaliveFor } from '../../../protocols/net/tcp-keepalive.ts';
import { createCertificates } from '../../helpers/certificates.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { connectPacket, publishPacket } from '../../helpers/mqtt-operations.ts';
import { RawMqtt } from '../../helpers/raw-mqtt.ts';
import { startSecureHub } from '../../helpers/secure-hub.ts';
import { minutesUntilProbe } from '../../helpers/tcp-probes.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { serve } from './front-end-fixture.ts';
import { listener } from './server/security/fixture.ts';
import { ping } from './sessions/persistence/sessions-fixture.ts';

it('accepts the largest CONNECT of a modem', async () => {
  const { client } = await serve();
  const will = { topic: 'status/modem', payload: Buffer.alloc(10_240), qos: 1, retain: true } as const;
  const login = { clientId: 'i'.repeat(128), username: 'u'.repeat(512), password: Buffer.alloc(512, 'p') };
  expect((await client(4, { ...login, will })).connack.returnCode).toBe(0);
});

it('keeps a device that pings 2 s late, with a keep alive of 5 s', async () => {
  const { client, hub } = await serve();
  const [device, other] = [await client(4, { keepalive: 5 }), await client(4)];
  for (let count = 0; count < 10; count++) {
    hub.clock.advance(7000);
    // A timeout takes effect after a few turns of the event loop.
    for (let turn = 0; turn < 4; turn++) await ping(other);
    await ping(device);
  }
});

it('stores a photo of 1 MB that arrives at 2 kB a second, with a keep alive of 15 s', async () => {
  const { client, hub, frontEnd } = await serve();
  const device = await client(4, { keepalive: 15 });
  const packet = device.encode(publishPacket('readings/camera', { payload: Buffer.alloc(1_000_000) }));
  const recordBytes = 16 * 1024;
  for (let at = 0; at < packet.length; at += recordBytes) {
    hub.clock.advance(recordBytes / 2);
    const record = packet.subarray(at, at + recordBytes);
    const expectedBytes = frontEnd.counters.bytesReceived + record.length;
    device.socket.write(record);
    await untilTrue(() => frontEnd.counters.bytesReceived === expectedBytes);
  }
  await device.expect('puback');
});

describe.runIf(process.platform === 'linux').each([0, 1])(
  'TCP keepalive with %i I/O threads (Linux only)',
  (threads) => {
    async function start() {
      const directory = temporaryDirectory();
      onTestFinished(directory.remove);
      const { ca, toml } = await createCertificates(directory.path);
      const configOf = (keys = '') =>
        `server.io_threads = ${threads}\n${listener('tcp', keys)}${listener('tls', keys + toml)}${listener('wss', keys + toml, 'mqtt-ws')}`;
      const running = await startSecureHub(configOf());
      onTestFinished(() => running.stop());
      async function expectProbes(keepalive: number, minutes: number): Promise<void> {
        for (const name of ['tcp', 'tls', 'wss']) {
          const port = running.port(name);
          const tcp = connectTcp(port, '127.0.0.1');
          onTestFinished(() => void tcp.destroy());
          // The socket must still be connecting. Node's HTTP client hangs up if the ServerHello is already there.
          const socket = name === 'tcp' ? tcp : connectTls({ socket: tcp, host: '127.0.0.1', ca });
          const webSocket = () =>
            new WebSocket(`wss://127.0.0.1:${port}/mqtt`, 'mqtt', { createConnection: () => socket });
          const device = new RawMqtt(name === 'wss' ? createWebSocketStream(webSocket()) : socket, 4);
          device.send(connectPacket(4, { keepalive }));
          await device.expect('connack');
          await expect.poll(() => minutesUntilProbe(port, tcp.localPort), { message: name }).toBe(minutes);
        }
      }
      return { expectProbes, reload: (keys: string) => running.reload(configOf(keys)) };
    }

    it('does not probe a modem that sleeps between its pings', async () => {
      const { expectProbes } = await start();
      await expectProbes(0, 1);
      await expectProbes(1200, 0);
    });

    it('probes every idle client after a reloaded tcp_keepalive', async () => {
      const { expectProbes, reload } = await start();
      await reload('tcp_keepalive = "3m"\n');
      for (const keepalive of [0, 1200, 65_535]) await expectProbes(keepalive, 3);
      await reload('');
      await expectProbes(1200, 0);
    });
  },
);

it.each([1, 60, 1200, 65_535])('unanswered probes outlast a keep alive of %i s', (seconds) => {
  const [, , intervalMs, count] = tcpKeepaliveFor(1500 * seconds, 1000)!;
  expect(intervalMs! * count!).toBeGreaterThanOrEqual(1500 * seconds);
  expect(count).toBeLessThanOrEqual(127);
});
