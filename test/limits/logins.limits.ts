import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startConfiguredHub, temporaryDirectory } from '../helpers/hub-process.ts';
import { KafkaSocket } from '../helpers/kafka-socket.ts';
import { connect } from '../helpers/mqtt-operations.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { plain, send } from '../protocols/kafka/security/secure-kafka.ts';
import { passwordOf } from '../protocols/mqtt/server/security/credentials.ts';
import { credentials, disconnect, listener, persistent } from '../protocols/mqtt/server/security/fixture.ts';
import { basicAuthorization, type LimitedHub } from './harness/limited-hub.ts';
import { assertOthersServed } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

async function rejectedLogins(hub: LimitedHub): Promise<number> {
  const headers = { authorization: basicAuthorization('admin') };
  const metrics = await (await fetch(`${hub.process.adminUrl}/metrics`, { headers })).text();
  return Number(
    /^polylog_logins_total\{mechanism="plain",result="rejected"\} (\d+)/m.exec(metrics)?.[1] ?? 0,
  );
}

it('drops the queued Kafka logins of clients that hang up', async () => {
  const hub = await startLimitedHub();
  const hangUp = async (index: number) => {
    const client = await KafkaSocket.connect(hub.process.kafkaPort);
    await send(client, 'SaslHandshake', { mechanism: 'PLAIN' });
    const reply = send(client, 'SaslAuthenticate', { authBytes: plain('ordinary', `wrong ${index}`) });
    client.socket.end();
    await reply.catch(() => undefined);
  };
  await Promise.all(Array.from({ length: 25 }, (_, index) => hangUp(index)));
  await assertOthersServed(hub);
  expect(await rejectedLogins(hub)).toBeLessThan(25);
});

it('admits a fleet ahead of its devices that retry two old passwords', async () => {
  // The correct login must end within this backoff, even on a busy machine.
  const hub = await startLimitedHub('[security]\nlogin_backoff_max = "5s"');
  const retryAll = () =>
    Array.from({ length: 20 }, (_, index) =>
      connect(hub.process.mqttPort, credentials('ordinary', `old ${index % 2}`)),
    );
  await Promise.all(retryAll());
  const stale = retryAll();
  const order: number[] = [];
  const logins = [...stale, connect(hub.process.mqttPort, credentials('ordinary'))];
  await Promise.all(logins.map(async (login) => order.push((await login).connack.reasonCode!)));
  expect(order).toEqual([0, ...Array(20).fill(0x86)]);
});

it("frees a deleted user's client IDs even if the hub is killed at once", async () => {
  const { path, remove } = temporaryDirectory();
  const config = join(path, 'polylog.toml');
  const listeners = ['kafka', 'mqtt', 'http'].map((name) => listener(name, 'auth = ["plain"]', name));
  const admin = `[[user]]\nname = "admin"\npassword = "${passwordOf('admin')}"\nrole = "admin"`;
  writeFileSync(
    config,
    withShippedSettings(`server.data_dir = "data"\nlog.format = "json"\n${listeners.join('')}${admin}`),
  );
  let hub = await startConfiguredHub(path, config);
  onTestFinished(() => hub.kill().finally(remove));
  const call = async (method: string, route: string, body?: object) => {
    const headers = {
      authorization: basicAuthorization('admin'),
      ...(body && { 'content-type': 'application/json' }),
    };
    const init = { method, headers, ...(body && { body: JSON.stringify(body) }) };
    expect((await fetch(`${hub.adminUrl}/api/v1${route}`, init)).ok).toBe(true);
  };
  const createPump = () => call('POST', '/users', { name: 'pump', password: passwordOf('pump') });
  const connectAs = (user: string, id: string) =>
    connect(hub.mqttPort, { ...credentials(user), ...persistent(id) });

  await createPump();
  await disconnect(await connectAs('pump', 'offline'));
  await connectAs('pump', 'online');
  await call('DELETE', '/users/pump');
  await hub.kill();
  hub = await startConfiguredHub(path, config);
  await createPump();
  for (const client of [await connectAs('pump', 'offline'), await connectAs('admin', 'online')])
    expect(client.connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
});
