// `startTestPolylog` with a fleet, and with a hub's own configuration file.
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import mqtt from 'mqtt';
import { parse } from 'smol-toml';
import { afterEach, expect, it, onTestFinished, vi } from 'vitest';
import { startTestPolylog } from '../../../src/testing.ts';
import { writeFleet } from '../../helpers/fleet-files.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';

afterEach(() => void vi.unstubAllEnvs());

const basic = ({ password }, user) => `Basic ${btoa(`${user}:${password}`)}`;

async function call({ adminUrl }, authorization, path, body?) {
  const response = await fetch(`${adminUrl}/api/v1/${path}`, {
    method: body ? 'POST' : 'GET',
    headers: { authorization, 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
  return { status: response.status, ...(await response.json()) };
}

async function fleetFile(moreToml = '') {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  return { directory: path, configFile: await writeFleet(path, moreToml) };
}

/** Sends a command before the device's first connection, and returns its state after it. */
async function commandState(polylog, name) {
  const backend = basic(polylog, 'backend');
  const { id, state } = await call(polylog, backend, 'commands', { to: name, payload: 'stop' });
  expect(state).toBe('waiting');
  const login = { clientId: name, username: name, password: polylog.password, clean: false };
  const device = await mqtt.connectAsync(polylog.mqttUrl, login);
  try {
    await device.subscribeAsync(`commands/${name}/#`, { qos: 1 });
    return (await call(polylog, backend, `commands/${id}?waitMs=20000`)).state;
  } finally {
    await device.endAsync();
  }
}

it('starts a fleet with receipts, devices and customers', async () => {
  await using polylog = await startTestPolylog({
    fleet: { devices: ['pump-7'], customers: { acme: ['a-1'], borg: ['b-1'] } },
  });
  expect(await commandState(polylog, 'pump-7')).toBe('delivered');
  const ann = `Bearer ${await polylog.token({ sub: 'ann', customer: 'acme' })}`;
  const statuses = [];
  for (const to of ['a-1', 'b-1', 'pump-7'])
    statuses.push((await call(polylog, ann, 'commands', { to, payload: 'lock' })).status);
  expect(statuses).toEqual([200, 403, 403]);
  expect((await call(polylog, basic(polylog, 'admin'), 'device-logins')).items).toHaveLength(3);
});

it("adds the test's settings to those of the fleet", async () => {
  await using polylog = await startTestPolylog({
    fleet: { devices: ['pump-7'] },
    config: { mqtt: { last_values: false }, user: [{ name: 'eve', password: 'her own', role: 'viewer' }] },
  });
  expect(await commandState(polylog, 'pump-7')).toBe('delivered');
  expect((await call(polylog, basic({ password: 'her own' }, 'eve'), 'info')).status).toBe(200);
});

it.each([
  [{ devices: ['a/b'] }, 'cannot add device "a/b"'],
  [{ devices: ['backend'] }, 'cannot add device "backend"'],
  [{ customers: { 'a/b': ['a-1'] } }, 'the name of customer "a/b"'],
  [{ customers: { acme: ['a-1'], borg: ['a-1'] } }, '"a-1" is listed for two customers'],
])('refuses the fleet %j', async (fleet, message) => {
  await expect(startTestPolylog({ fleet })).rejects.toThrow(message);
});

it("runs a fleet's file without its secrets, ports, directories and other systems", async () => {
  vi.stubEnv('TEST_ISSUER', 'https://idp.example');
  const { directory, configFile } = await fleetFile(`
[security.jwt]
issuer = "\${TEST_ISSUER}"
audience = "fleet"
jwks_file = "missing.json"
[[user]]
name = "reports"
role = "viewer"
password = "\${UNSET_PASSWORD}"
[[access]]
user = "reports"
allow = ["read"]
mqtt = "$\${user}/#"
[Backup]
target = "\${POLYLOG_CONFIG_DIR}/backups"
[[sink]]
name = "\${UNSET_SINK}"
[[bridge]]
name = "\${UNSET_BRIDGE}"
`);
  rmSync(join(directory, 'hub.key'));
  await using polylog = await startTestPolylog({ configFile, fleet: { devices: ['pump-7'] } });
  expect(await commandState(polylog, 'pump-7')).toBe('delivered');
  expect((await call(polylog, basic(polylog, 'reports'), 'info')).status).toBe(200);
  expect(
    polylog
      .listeners()
      .map(({ name, host }) => `${name} ${host}`)
      .sort(),
  ).toEqual(['admin', 'kafka', 'local', 'mqtt', 'mqtt-ws'].map((name) => `${name} 127.0.0.1`).sort());
  expect(['data', 'backups'].filter((name) => existsSync(join(directory, name)))).toEqual([]);
  const claims = JSON.parse(atob((await polylog.token({})).split('.')[1]));
  expect(claims).toMatchObject({ iss: 'https://idp.example', aud: 'fleet' });
});

it('names a missing file, and says when it has no tokens or logins', async () => {
  await expect(startTestPolylog({ configFile: 'missing.toml' })).rejects.toThrow(
    'missing.toml: no such file',
  );
  await using polylog = await startTestPolylog();
  await expect(polylog.token({ sub: 'ann' })).rejects.toThrow('needs a [security.jwt]');
  const open = startTestPolylog({ configFile: 'config/polylog.toml', fleet: { devices: ['pump-7'] } });
  await expect(open).rejects.toThrow('devices need a listener with `auth`');
});

it('takes POLYLOG_CONFIG_DIR for a parsed file, and explains other variables', async () => {
  const { directory, configFile } = await fleetFile();
  vi.stubEnv('POLYLOG_CONFIG_DIR', directory);
  const config = parse(readFileSync(configFile, 'utf8'));
  for (const listener of config.listener) listener.bind = '127.0.0.1:0';
  await using polylog = await startTestPolylog({ config });
  expect(polylog.mqttUrl).toMatch(/^mqtts:/);
  vi.stubEnv('RACK', 'a');
  await expect(startTestPolylog({ config: { server: { rack: `\${RACK}` } } })).rejects.toThrow(
    'an embedded hub does not read RACK from the environment',
  );
});
