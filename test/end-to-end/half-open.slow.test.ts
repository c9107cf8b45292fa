// Measures the memory cost of MQTT connections that send nothing or only part of a CONNECT.
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { afterAll, beforeAll, expect, inject, it, onTestFinished } from 'vitest';
import { type HubProcess, startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { connect as connectMqtt } from '../helpers/mqtt-operations.ts';

const CONNECTIONS = 2000;
const BYTES_MAX = 20 * 1024 * 1024;

const directory = temporaryDirectory();
let hub: HubProcess;
beforeAll(async () => {
  expect(inject('buildError')).toBe('');
  hub = await startHubProcess(directory.path, '[mqtt]\nconnect_timeout = "60s"\n', ['mqtt']);
});
afterAll(async () => {
  await hub.stop();
  directory.remove();
});

/** The hub's resident memory, without the pages of its program files. */
function residentBytes(): number {
  const [, kilobytes] = /^RssAnon:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${hub.pid}/status`, 'utf8')) ?? [];
  return Number(kilobytes) * 1024;
}

/** Completes a handshake, which shows that the hub has processed all earlier connections. */
async function roundTrip(clientId: string): Promise<void> {
  await connectMqtt(hub.mqttPort, { clientId }, 4);
}

/** Opens connections that stay open until the test ends. */
async function openHalfway(count: number): Promise<void> {
  const sockets: Socket[] = [];
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
  });
  for (let index = 0; index < count; index++) {
    const socket = connect(hub.mqttPort, '127.0.0.1');
    sockets.push(socket);
    await new Promise((resolve, reject) => socket.once('connect', resolve).once('error', reject));
    // The start of a 32-byte CONNECT.
    if (index % 2 === 1) socket.write(Buffer.from([0x10, 0x20, 0x00, 0x04, 0x4d]));
  }
  await roundTrip(`behind ${count}`);
  expect(sockets.filter(({ readyState }) => readyState !== 'open')).toHaveLength(0);
}

it('2,000 further half-open connections use less than 20 MB and do not block other clients', async () => {
  // The first connections also start the optimizing compiler and grow each thread's young generation.
  await openHalfway(1000);
  const before = residentBytes();
  await openHalfway(CONNECTIONS);
  expect(residentBytes() - before).toBeLessThan(BYTES_MAX);
});
