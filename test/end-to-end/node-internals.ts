// Serves devices from a hub process in which some of Node's private fields are missing.
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect as connectTcp } from 'node:net';
import { join } from 'node:path';
import { Duplex, PassThrough } from 'node:stream';
import { connect as connectTls } from 'node:tls';
import { expect, onTestFinished } from 'vitest';
import { createCertificates } from '../helpers/certificates.ts';
import { OWN_PROGRAM, startConfiguredHub, temporaryDirectory } from '../helpers/hub-process.ts';
import { connect, connectPacket, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { freePort, LOOPBACK } from '../helpers/ports.ts';
import { RawMqtt } from '../helpers/raw-mqtt.ts';
import { listener } from '../protocols/mqtt/server/security/fixture.ts';

const PRELOAD = join(import.meta.dirname, '../helpers/without-node-internals.cjs');

/** Leaves a ClientHello and an EOF in the accept queue of a stopped hub. */
async function abandonHandshake(pid: number, port: number): Promise<void> {
  const output = new PassThrough();
  const client = connectTls({ socket: Duplex.from({ readable: new PassThrough(), writable: output }) });
  const [hello] = await once(output, 'data');
  client.on('error', () => undefined).destroy();
  process.kill(pid, 'SIGSTOP');
  const socket = connectTcp(port, LOOPBACK).on('error', () => undefined);
  await once(socket.end(hello).resume(), 'finish');
  process.kill(pid, 'SIGCONT');
  await new Promise((resolve) => socket.once('close', resolve));
}

/** Returns the fields that the hub has logged as missing. */
export async function serveWithout(fields: readonly string[], ioThreads = 0): Promise<string[]> {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const { ca, toml } = await createCertificates(path);
  const plainPort = await freePort();
  const config = join(path, 'polylog.toml');
  writeFileSync(
    config,
    `server.data_dir = "data"\nlog.format = "json"\ntopics.state_partitions = 1\n` +
      listener('mqtt', toml) +
      listener('plain', '').replace(':0"', `:${plainPort}"`),
  );
  // Unlike a flag, NODE_OPTIONS also applies to the I/O threads.
  const variables = [
    `POLYLOG_TEST_MISSING=${fields}`,
    `NODE_OPTIONS=--no-deprecation --require "${PRELOAD}"`,
  ];
  const hub = await startConfiguredHub(
    path,
    config,
    [...variables, process.execPath],
    OWN_PROGRAM,
    'env',
    ioThreads,
  );
  onTestFinished(() => hub.kill());
  const address = { host: LOOPBACK, port: hub.mqttPort };

  await abandonHandshake(hub.pid, hub.mqttPort);
  const [error] = await once(connectTls(address), 'error');
  expect(error.code).toMatch(/CERT|VERIFY/);

  const backend = await connect(plainPort);
  let session: Buffer | undefined;
  for (const isResumed of [false, true]) {
    const socket = connectTls({ ...address, ca, session }).on('session', (data) => {
      session = data;
    });
    onTestFinished(() => void socket.destroy());
    const device = new RawMqtt(socket, 4);
    device.send(connectPacket(4, { keepalive: 600 }));
    await device.expect('connack');
    expect(socket.isSessionReused()).toBe(isResumed);
    await subscribe(device, 'commands/pump');
    for (const payload of ['on', 'off', 'on']) {
      await publish(backend, 'commands/pump', { payload });
      expect(`${(await device.expect('publish')).payload}`).toBe(payload);
    }
    await once(socket.end(), 'close');
  }

  expect((await hub.stop()).code).toBe(0);
  const lines = hub.log().split('\n');
  return lines.filter((line) => line.includes('node-internal-missing')).map((line) => JSON.parse(line).field);
}
