// A greedy user against the connection limit of each listener.

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { LOGIN_GRACE_MS } from '../../protocols/net/connection-slots.ts';
import { basicAuthorization, type LimitedHub } from './harness/limited-hub.ts';
import { MqttSocket, openSocket, QUOTA_EXCEEDED, times } from './harness/mqtt-socket.ts';
import { assertOthersServed } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

const LIMIT = 50;
const httpPort = (hub: LimitedHub) => Number(new URL(hub.process.adminUrl).port);

/** Each opens one connection of the greedy user, keeps it, and returns whether the hub admitted it. */
const CONNECT: Readonly<Record<string, (hub: LimitedHub) => Promise<boolean>>> = {
  async mqtt(hub) {
    const { connack } = await MqttSocket.connect(hub, 'greedy');
    expect([0, QUOTA_EXCEEDED]).toContain(connack?.reasonCode);
    return connack?.reasonCode === 0;
  },
  kafka: (hub) =>
    hub.kafka('greedy').then(
      () => true,
      () => false,
    ),
  async http(hub) {
    const socket = await openSocket(httpPort(hub));
    socket.write(
      `GET /api/v1/topics/greedy/records HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${basicAuthorization('greedy')}\r\n\r\n`,
    );
    const status = String(await once(socket, 'data')).split(' ')[1];
    expect(['200', '429']).toContain(status);
    return status === '200';
  },
};

it('leaves a tenth of each listener to other users', async () => {
  const hub = await startLimitedHub('', `limits.connections = ${LIMIT}`);
  for (const connect of Object.values(CONNECT)) {
    let admitted = 0;
    while (await connect(hub)) admitted++;
    expect(admitted).toBe(LIMIT * 0.9);
  }
  await assertOthersServed(hub);
});

it('applies connections_max over all protocols together', async () => {
  const hub = await startLimitedHub('[[quota]]\nuser = "greedy"\nconnections_max = 3');
  for (const isAdmitted of [true, false])
    for (const connect of Object.values(CONNECT)) expect(await connect(hub)).toBe(isAdmitted);
  const headers = { authorization: basicAuthorization('admin') };
  const metrics = await (await fetch(`${hub.process.adminUrl}/metrics`, { headers })).text();
  for (const protocol of Object.keys(CONNECT))
    expect(metrics).toMatch(
      new RegExp(`connections_total\\{protocol="${protocol}",result="refused"\\} [1-9]`),
    );
  await assertOthersServed(hub);
});

it('closes connections that have not logged in to make room on a full listener', async () => {
  // The default timeout would close the silent connections during a slow run.
  const hub = await startLimitedHub('[mqtt]\nconnect_timeout = "2m"', `limits.connections = ${LIMIT}`);
  const silent = await Promise.all(times(LIMIT, () => openSocket(hub.process.mqttPort)));
  // The hub accepts from several queues, so a later connection could overtake the silent ones.
  const accepted = () => hub.metric('polylog_connections{protocol="mqtt",listener="mqtt"}');
  await expect.poll(accepted).toBe(LIMIT);
  await sleep(LOGIN_GRACE_MS);
  expect((await MqttSocket.connect(hub, 'ordinary')).connack?.reasonCode).toBe(0);
  await assertOthersServed(hub);
  expect(silent.filter((socket) => !socket.resume().destroyed).length).toBeGreaterThan(LIMIT / 2);
});
