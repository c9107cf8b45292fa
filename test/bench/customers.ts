// Entry point of `npm run bench:customers`; see README.md. Compares tabs on a wildcard with tabs that name their devices.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';
import { connectAsync } from 'mqtt';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import { hubConfigText, startConfiguredHub, temporaryDirectory } from '../helpers/hub-process.ts';
import { until } from '../helpers/wait.ts';
import { integerOption } from './fleet/options.ts';
import { processCpuSeconds } from './process-usage.ts';

const CUSTOMERS = 100;
const TABS = 1000;
const DEVICES = 10_000;
const READINGS_PER_SECOND = 1000;
const READINGS_PER_TICK = 10;
const RATIO_MAX = 1.5;
const PASSWORD = 'correct horse battery';

const { values } = parseArgs({
  options: { seconds: { type: 'string', default: '20' }, rounds: { type: 'string', default: '2' } },
});
const seconds = integerOption(values, 'seconds', 1);
const rounds = integerOption(values, 'rounds', 1);

const range = (length: number) => Array.from({ length }, (_, index) => index);
const devicesOf = (customer: number) =>
  range(DEVICES / CUSTOMERS).map((index) => `d${index * CUSTOMERS + customer}`);
const listener = (name: string) =>
  `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\nauth = ["plain", "jwt"]\n`;
const TOML = `${['kafka', 'mqtt', 'http'].map(listener).join('')}
[security]
mark_devices = true
jwt = { issuer = "idp", audience = "hub", jwks_file = "jwks.json", customer_claim = "org" }
[[user]]
name = "admin"
role = "admin"
password = "${PASSWORD}"
[[topic]]
name = "readings"
[[access]]
user = "*"
allow = ["read"]
mqtt = "readings/{device}/#"
`;

const directory = temporaryDirectory();
const keys = await generateKeyPair('ES256');
const config = join(directory.path, 'polylog.toml');
writeFileSync(join(directory.path, 'jwks.json'), JSON.stringify({ keys: [await exportJWK(keys.publicKey)] }));
writeFileSync(config, hubConfigText(join(directory.path, 'data'), TOML, []));
const hub = await startConfiguredHub(directory.path, config);
const connect = (username: string, password: string) =>
  connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`, { username, password, reconnectPeriod: 0 });

async function changeDevices(action: string, body: object): Promise<void> {
  const response = await fetch(`http://127.0.0.1:${hub.adminPort}/api/v1/device-logins:${action}`, {
    method: 'POST',
    headers: { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}`, 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
  const answer = await response.json();
  if (!answer.results?.every(({ outcome }) => outcome === 'changed')) throw new Error(JSON.stringify(answer));
}

/** Returns the hub's CPU time after a warm-up with one reading of each device. */
async function measure(filtersOf: (customer: number) => string[]): Promise<number> {
  let received = 0;
  let foreign = 0;
  const tabs = await mapConcurrently(range(TABS), 20, async (tab) => {
    const customer = tab % CUSTOMERS;
    const token = await new SignJWT({ iss: 'idp', aud: 'hub', sub: `u${tab}`, org: `c${customer}` })
      .setExpirationTime('1h')
      .setProtectedHeader({ alg: 'ES256' })
      .sign(keys.privateKey);
    const client = await connect(`c${customer}/u${tab}`, token);
    client.on('message', (topic) => {
      received++;
      if (Number(/\d+/.exec(topic)) % CUSTOMERS !== customer) foreign++;
    });
    await client.subscribeAsync(filtersOf(customer));
    return client;
  });
  const gateway = await connect('admin', PASSWORD);
  let sent = 0;
  async function publish(count: number): Promise<void> {
    const startMs = performance.now();
    for (let index = 0; index < count; index++) {
      if (index % READINGS_PER_TICK === 0)
        await sleep(Math.max(0, startMs + (1000 * index) / READINGS_PER_SECOND - performance.now()));
      gateway.publish(`readings/d${sent++ % DEVICES}/gps`, '{"lat":52.52,"lon":13.4}', { qos: 1 });
    }
    await until('every tab has its readings', () => received >= (sent * TABS) / CUSTOMERS);
  }
  await publish(DEVICES);
  const before = processCpuSeconds(hub.pid);
  await publish(seconds * READINGS_PER_SECOND);
  const cpuSeconds = processCpuSeconds(hub.pid) - before;
  await Promise.all([gateway, ...tabs].map((client) => client.endAsync()));
  if (foreign > 0) throw new Error(`${foreign} readings went to another customer.`);
  return cpuSeconds;
}

try {
  for (const customer of range(CUSTOMERS)) {
    const names = devicesOf(customer);
    await changeDevices('add', { devices: names.map((name) => ({ name, password: null })) });
    await changeDevices('assign', { devices: names.map((name) => ({ name })), customer: `c${customer}` });
  }
  let [named, wildcard] = [0, 0];
  for (let round = 0; round < rounds; round++) {
    named += await measure((customer) => devicesOf(customer).map((name) => `readings/${name}/#`));
    wildcard += await measure(() => ['readings/#']);
  }
  const ratio = wildcard / named;
  process.stdout.write(
    `CPU time for ${rounds * seconds} s of readings: ${named.toFixed(2)} s with named devices, ${wildcard.toFixed(2)} s with wildcards. Ratio: ${ratio.toFixed(2)}, of at most ${RATIO_MAX}.\n`,
  );
  if (ratio > RATIO_MAX) process.exitCode = 1;
} finally {
  await hub.stop();
  directory.remove();
}
