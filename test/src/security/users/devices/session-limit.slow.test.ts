// `devices add` refuses the names whose sessions do not fit, because commands would not wait for them.
import { expect, onTestFinished, test, vi } from 'vitest';
import { sessionBytes } from '../../../../../protocols/mqtt/sessions/persistence/session-index.ts';
import { SessionLimits } from '../../../../../protocols/mqtt/sessions/persistence/session-limits.ts';
import { startCluster } from '../../../../helpers/cluster.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { createSite, DEVICE_KEYS, fleetToml } from './fixture.ts';

/** The part of 128 MiB that devices' sessions may take. */
const SESSION_BYTES_MAX = 12 * 1024 * 1024;
const FITTING_COUNT = 40;

async function startSite(toml: string) {
  const site = await createSite();
  const hub = await startSecureHub(toml, { directory: site.directory.path });
  onTestFinished(() => hub.stop().then(site.directory.remove));
  Object.assign(site.ports, { adminPort: hub.port('http'), mqttPort: hub.port('mqtt') });
  return { ...site, hub };
}

test('names beyond mqtt.sessions_max are refused, and fit with the printed value', async () => {
  const { hub, polylog, succeed, read } = await startSite(`mqtt.sessions_max = 3\n${fleetToml()}`);
  await succeed('devices add a');
  const { code, output } = await polylog('devices add a b c d');
  expect(code).toBe(1);
  expect(output).toContain('Devices added: 1. Unchanged: 1. Skipped: 2.');
  expect(output).toMatch(/skipped c, d\. .* Set mqtt.sessions_max to at least 6,/);
  expect(hub.broker.hub.users.get('c')).toBeUndefined();
  expect(read('devices.csv')).not.toMatch(/^c,/m);
  await hub.reload(`mqtt.sessions_max = 6\n${fleetToml()}`);
  expect(await succeed('devices add c d')).not.toContain('do not wait');
});

test('--restore and readmit admit beyond the limit, and those devices stay usable', async () => {
  const { hub, succeed, accepts, polylog } = await startSite(fleetToml());
  await succeed('devices add a b c');
  await succeed('devices remove c');
  await hub.reload(`mqtt.sessions_max = 3\n${fleetToml()}`);
  expect(await succeed('devices readmit c --force')).toContain('warning: commands do not wait for c.');
  expect(await succeed('devices add d --restore')).toContain('warning: commands do not wait for d.');
  expect(await succeed('devices add c d')).toContain('Unchanged: 2.');
  expect([await accepts('c'), await accepts('d')]).toEqual([true, true]);
  expect((await polylog('devices add e')).code).toBe(1);
});

test('users without a device mark need no session, and are not limited', async () => {
  const { succeed } = await startSite(
    `mqtt.sessions_max = 1\n${fleetToml('device_password_hash = "sha-512"')}`,
  );
  expect(await succeed('devices add a b c')).toContain('Devices added: 3.');
});

test.each([1, 3])(
  'on %i node(s), exactly the admitted devices of concurrent requests get sessions',
  async (nodeCount) => {
    const site = await createSite();
    const toml = `
[server]
memory_limit = "128MiB"
[[listener]]
name = "mqtt"
protocol = "mqtt"
bind = "127.0.0.1:0"
auth = ["plain"]
[[listener]]
name = "api"
protocol = "http"
bind = "127.0.0.1:0"
auth = ["plain"]
[[user]]
name = "admin"
password = "admin"
role = "admin"
[security]
${DEVICE_KEYS}`;
    const hubs = await (nodeCount === 1
      ? startSecureHub(toml)
      : startCluster({ nodes: 3, toml: `anonymous = true\n${toml}` }));
    onTestFinished(() => hubs.stop().then(site.directory.remove));
    const brokers = 'nodes' in hubs ? hubs.nodes.map(({ broker }) => broker) : [hubs.broker];
    const useNode = (index: number) => {
      site.ports.adminPort = brokers[index % nodeCount]!.listeners().find(({ name }) => name === 'api')!.port;
    };
    const add = async (prefix: string) => {
      const devices = Array.from({ length: 30 }, (_, index) => ({ name: `${prefix}-${index + 10}` }));
      return (await site.http('device-logins:add', { devices })).body.results;
    };
    const checks = vi.spyOn(SessionLimits.prototype, 'shortageAfter');
    onTestFinished(() => checks.mockRestore());
    for (const index of brokers.keys()) {
      useNode(index);
      await site.succeed(`devices add z-1${index}`);
    }
    // Stands for about 12,000 earlier devices.
    const filler = SESSION_BYTES_MAX - (FITTING_COUNT + nodeCount) * sessionBytes('z-10', 2);
    for (const limits of checks.mock.contexts as SessionLimits[]) limits.stored.bytes.take(undefined, filler);
    useNode(0);
    const results = (await Promise.all(['a', 'b'].map(add))).flat();
    useNode(1);
    results.push(...(await add('c')));
    const admitted = results.filter(({ outcome }) => outcome === 'changed');
    expect(admitted).toHaveLength(FITTING_COUNT);
    expect(results.filter(({ outcome }) => outcome === 'no-room')).toHaveLength(90 - FITTING_COUNT);
    expect(results.filter(({ sessionError }) => sessionError)).toEqual([]);
    for (const { name } of admitted)
      expect((await site.http(`mqtt/devices/${name}`)).body).toMatchObject({ persistent: true });
    expect((await site.polylog('devices add one-more')).output).toContain(
      'Set server.memory_limit to at least "160MiB"',
    );
    // A hub that is exactly at the limit still stores one more session.
    for (const limits of new Set(checks.mock.contexts as SessionLimits[]))
      limits.stored.bytes.take(undefined, 1);
    expect(await site.succeed('devices add z-20 --restore')).toContain('commands do not wait for z-20.');
    await site.succeed('devices remove z-20');
    expect(await site.succeed('devices readmit z-20 --force')).toContain('commands do not wait for z-20.');
  },
  60_000,
);
