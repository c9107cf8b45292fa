// How a hub counts, reports and frees the memory of TLS connections.
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { connect, TLSSocket } from 'node:tls';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Connection } from '../../protocols/mqtt/connection.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connectPacket } from '../helpers/mqtt-operations.ts';
import { RawMqtt } from '../helpers/raw-mqtt.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { listener } from '../protocols/mqtt/server/security/fixture.ts';

async function start(deviceCount: number, ioThreads = 0, limits = '') {
  const { path, remove } = temporaryDirectory();
  const { ca } = await createCertificates(path);
  const config =
    `topics.state_partitions = 1\nserver = { memory_limit = "512MiB", io_threads = ${ioThreads} }\n` +
    listener('mqtts', `tls = { cert = "hub.pem", key = "hub.key" }\n${limits}`) +
    listener('admin', '', 'http');
  const { hub, port, stop } = await startSecureHub(config, { directory: path });
  onTestFinished(() => {
    vi.restoreAllMocks();
    return stop().finally(remove);
  });
  const sockets = await Promise.all(
    Array.from({ length: deviceCount }, async () => {
      const device = new RawMqtt(
        connect({ host: '127.0.0.1', socket: connectTcp(port('mqtts'), '127.0.0.1'), ca }),
        4,
      );
      device.send(connectPacket(4));
      await device.expect('connack');
      return device.socket;
    }),
  );
  return { hub, port, sockets, tls: hub.memory.pressure.tls };
}

test.each([0, 1])('counts TLS connections until they close (%i I/O threads)', async (ioThreads) => {
  const { sockets, tls, port } = await start(2, ioThreads);
  await once(connect({ host: '127.0.0.1', port: port('mqtts') }), 'error');
  expect(tls.connections).toBe(2);
  sockets[0].end();
  sockets[1].destroy();
  await expect.poll(() => tls.connections).toBe(0);
});

test('frees each socket of a departing fleet before it reads the next, and answers its alert', async () => {
  const { sockets } = await start(20);
  const departing = new Set<Connection>();
  const finish = vi.spyOn(Connection.prototype, 'finishDeparture').mockImplementation(function () {
    departing.add(this);
  });
  let closingCount = 0;
  const closingCounts: number[] = [];
  const { emit } = TLSSocket.prototype;
  vi.spyOn(TLSSocket.prototype, 'emit').mockImplementation(function (event, ...args) {
    if (this.server && event === 'end') closingCounts.push(++closingCount);
    // Node emits this event after it has freed OpenSSL's state.
    if (this.server && event === 'close') closingCount--;
    return emit.call(this, event, ...args);
  });
  const alertSizes = await Promise.all(
    sockets.map(async (socket) => {
      const { bytesRead } = socket._parent;
      await once(socket.end(), 'close');
      return socket._parent.bytesRead - bytesRead;
    }),
  );
  finish.mockRestore();
  for (const connection of departing) connection.finishDeparture();
  expect(closingCounts).toEqual(Array(20).fill(1));
  expect(alertSizes).toEqual(Array(20).fill(24));
});

test.each([
  ['lowers the default limit', '', false],
  ['leaves an explicit limit alone', 'limits = { connections = 5000 }', true],
])('the measured memory of connections %s', async (_name, limits, isAdmitted) => {
  const { port, sockets, tls } = await start(3, 0, limits);
  const listenerLimit = vi.spyOn(tls, 'listenerLimit').mockReturnValue(3);
  const isSecured = () =>
    once(
      connect({ host: '127.0.0.1', port: port('mqtts'), rejectUnauthorized: false }),
      'secureConnect',
    ).then(
      () => true,
      () => false,
    );
  expect(await isSecured()).toBe(isAdmitted);
  expect(sockets.map(({ destroyed }) => destroyed)).toEqual([false, false, false]);
  expect(listenerLimit.mock.calls).toEqual(isAdmitted ? [] : [[3]]);
  listenerLimit.mockReturnValue(4);
  expect(await isSecured()).toBe(true);
});

test('says how much memory the fleet needs before the limit is reached', async () => {
  const { hub, port, tls } = await start(0);
  const problems = async () => (await fetch(`http://127.0.0.1:${port('admin')}/api/v1/problems`)).text();
  vi.spyOn(hub.users, 'count', 'get').mockReturnValue(10_000);
  tls.connections = Math.floor(0.75 * tls.capacity);
  expect(await problems()).not.toContain('fleet-needs-memory');
  tls.connections = Math.floor(0.85 * tls.capacity);
  expect(await problems()).toMatch(/fleet-needs-memory.*fit in 512 MiB.*connect 10000 .* 1024 MiB/);
  // The memory that a reconnection leaves behind does not take the places of admitted devices.
  tls.connections = 5361;
  for (const nativeMiB of [150, 220]) tls.calibrate(() => nativeMiB * 1024 * 1024);
  expect(await problems()).toContain('5361 clients are connected over TLS, and about 5361 fit');
});
