// The part of the secured fixtures that needs release 9c126212 or later: assigned, erased and removed devices, and the
// persistent sessions of two customers' users. Existing values must not change.
import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { until } from '../helpers/wait.ts';
import { connectMqtt } from './application.ts';
import { json, readValues } from './feature-data.ts';
import { FLEET_CONFIG } from './fleet-data.ts';
import { type Addresses, request } from './secured-data.ts';

export const RELEASES_WITH_CUSTOMERS = ['9c126212', 'd9077a55'];

export const CUSTOMER_CONFIG = `${FLEET_CONFIG}[security]\nmark_devices = true\n`;

const PASSWORD = 'a fixture password';
const CUSTOMERS = { 'truck-1': 'acme', 'truck-2': 'borg', 'truck-erased': 'acme', 'truck-removed': 'acme' };
const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 0xffff_ffff } };
const RULES = [
  { user: '@devices', operations: ['write'], name: 'readings/{user}/#' },
  { user: '*', operations: ['read'], name: 'readings/{device}/#' },
].map((rule) => ({ effect: 'allow', kind: 'mqtt', ...rule }));
/** Each has a queued reading of its customer's device. */
const SESSIONS = [
  { user: 'acme/ann', clientId: 'ann-app', device: 'truck-1' },
  { user: 'borg/bob', clientId: 'bob-app', device: 'truck-2' },
];

const logIn = ({ mqtt }: Addresses, username: string, options: object = {}) =>
  connectMqtt(`mqtt://${mqtt}`, {
    protocolVersion: 5,
    clientId: username,
    username,
    password: PASSWORD,
    ...options,
  });

const change = (hub: Addresses, verb: string, name: string, fields = {}) =>
  json(hub, `/api/v1/device-logins:${verb}`, 'POST', { devices: [{ name }], ...fields });

async function upload(hub: Addresses, name: string, payload: string): Promise<void> {
  const device = await until(`${name} logs in`, () => logIn(hub, name));
  await device.publishAsync(`readings/${name}/gps`, payload, { qos: 1 });
  await device.endAsync();
}

const awaitErasure = (hub: Addresses) =>
  until('the erasure is done', async () => {
    const { items } = await json(hub, 'device-erasures');
    deepEqual(
      items.map(({ name, state }) => [name, state]),
      [['truck-erased', 'done']],
    );
  });

export async function writeCustomerData(hub: Addresses): Promise<void> {
  await request(hub, 'topics', 'POST', { topic: 'readings', partitions: 1 });
  await request(hub, 'access/rules', 'POST', { rules: RULES });
  for (const [name, customer] of Object.entries(CUSTOMERS)) {
    await request(hub, '/api/v1/device-logins:add', 'POST', { devices: [{ name, password: PASSWORD }] });
    equal((await change(hub, 'assign', name, { customer })).results[0].outcome, 'changed');
  }
  await change(hub, 'remove', 'truck-removed');
  await upload(hub, 'truck-erased', 'secret');
  for (const { user, clientId, device } of SESSIONS) {
    await request(hub, 'users', 'POST', { name: user, password: PASSWORD });
    const app = await logIn(hub, user, { clientId, ...PERSISTENT });
    await app.subscribeAsync(`readings/${device}/#`, { qos: 1 });
    await app.endAsync();
    await upload(hub, device, `queued for ${user}`);
  }
  await change(hub, 'erase', 'truck-erased', { confirm: true });
  await awaitErasure(hub);
}

/** An archive has no ledger, so its assignments need a confirmation. */
export async function checkCustomerData(hub: Addresses, { isArchive = false } = {}): Promise<void> {
  const { wasConfirmed } = await json(hub, '/api/v1/device-logins:confirm-assignments', 'POST', {});
  equal(wasConfirmed, !isArchive);
  await awaitErasure(hub);
  deepEqual(
    await readValues(hub, 'readings'),
    SESSIONS.map(({ user }) => `queued for ${user}`),
  );
  await rejects(logIn(hub, 'truck-removed'), /Bad User Name or Password|Not authorized|Banned/);
  for (const [device, allowed] of Object.entries({
    'truck-1': true,
    'truck-2': false,
    'truck-removed': false,
  })) {
    const question = { user: 'acme/ann', operation: 'read', kind: 'mqtt', name: `readings/${device}/gps` };
    equal((await json(hub, 'access/test', 'POST', question)).allowed, allowed, device);
  }
  for (const { user, clientId, device } of SESSIONS) {
    const app = await logIn(hub, user, { clientId, ...PERSISTENT });
    try {
      ok(app.sessionPresent, clientId);
      equal(`${(await app.messages.next()).payload}`, `queued for ${user}`);
      await upload(hub, device, 'live');
      equal(`${(await app.messages.next()).payload}`, 'live');
    } finally {
      await app.endAsync(true);
    }
  }
}
