// Home Assistant and browser tabs beside a generated fleet.
import { expect, onTestFinished, test } from 'vitest';
import { startGeneratedFleet } from '../../../helpers/generated-fleet.ts';
import { rawMqtt } from '../../../helpers/raw-mqtt.ts';
import { eventually } from '../../../helpers/wait.ts';
import { createIssuer, type Issuer } from '../../../protocols/mqtt/server/security/credentials.ts';
import { disconnect, persistent } from '../../../protocols/mqtt/server/security/fixture.ts';

const NOT_AUTHORIZED = 0x87;
const EXTRA = `
[[listener]]
name = "test"
protocol = "mqtt"
bind = "127.0.0.1:0"
auth = ["plain", "jwt"]
[[topic]]
name = "payroll"
`;

async function open(options = '') {
  let issuer!: Issuer;
  const fleet = await startGeneratedFleet(async (text, directory) => {
    issuer = await createIssuer(directory);
    return text + EXTRA + issuer.toml;
  }, `init --fleet ${options}`.trim());
  onTestFinished(() => fleet.stop());
  const connect = async (username, password, fields) => {
    const client = await rawMqtt(fleet.port('test'), 5);
    client.send({ cmd: 'connect', protocolVersion: 5, username, password: Buffer.from(password), ...fields });
    expect(await client.expect('connack')).toMatchObject({ reasonCode: 0 });
    return client;
  };
  return {
    ...fleet,
    backend: (fields = { clientId: 'home' }) =>
      connect('backend', fleet.read('backend.password').trim(), fields),
    withJwt: async (user, fields) => connect(user, await issuer.sign(user), fields),
    /** The problems, and the counter of the alert. */
    alarms: async () => [
      (await fleet.problems(/denied/)).length,
      Number(/^polylog_access_denied_mqtt_total (\d+)/m.exec(await fleet.metrics())![1]),
    ],
    listed: async (options = '') => {
      const { out } = await fleet.polylog(`devices list --output json ${options}`.trim());
      return out.split('\n').flatMap((line) => (line ? JSON.parse(line).clientId : []));
    },
  };
}

async function subscribe(client, topic) {
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] });
  return (await client.expect('suback')).granted[0];
}

test.each([
  ['tasmota', 'cmnd/plug/POWER'],
  ['esphome', 'plug/switch/relay/command'],
  ['shelly', 'plug/rpc'],
])("the backend of the layout %s reads the fleet's topics, and no others", async (layout, command) => {
  const fleet = await open(`--layout ${layout}`);
  const home = await fleet.backend();
  for (const filter of ['homeassistant/+/+/config', 'tasmota/discovery/#', command])
    expect(await subscribe(home, filter), filter).toBe(1);
  for (const filter of ['fully/deviceInfo/+', 'dsmr/#', 'esphome/discover/#', 'drop_connect/discovery/#'])
    await subscribe(home, filter);
  expect(await fleet.alarms()).toEqual([0, 0]);

  expect(await subscribe(home, '$replay/earliest/payroll/salary')).toBe(NOT_AUTHORIZED);
  // Later probes do not hide a denial that matters.
  for (const make of 'abcde') expect(await subscribe(home, `${make}/discovery/config`)).toBe(NOT_AUTHORIZED);
  expect(await fleet.alarms()).toEqual([1, 1]);
});

test("another backend's mistyped filter is still a problem", async () => {
  const fleet = await open();
  expect(await subscribe(await fleet.backend(), 'reading/#')).toBe(NOT_AUTHORIZED);
  expect(await fleet.alarms()).toEqual([1, 1]);
});

test("a JWT user's denied subscription is only on its page, unlike its publishes and a device's", async () => {
  const fleet = await open();
  const tab = await fleet.withJwt('ann', { clientId: 'tab' });
  for (const filter of ['payroll/#', '$share/group/readings/#'])
    expect(await subscribe(tab, filter)).toBe(NOT_AUTHORIZED);
  expect((await fleet.polylog('devices show tab')).out).toContain('payroll/#');
  expect(await fleet.alarms()).toEqual([0, 0]);

  tab.send({ cmd: 'publish', topic: 'payroll/x', payload: '1', qos: 1, messageId: 2 });
  await tab.expect('puback');
  expect(await fleet.alarms()).toEqual([1, 1]);
  await fleet.polylog('devices add pump --certificate');
  expect(await subscribe(await fleet.withJwt('pump', { clientId: 'pump' }), 'payroll/#')).toBe(
    NOT_AUTHORIZED,
  );
  expect(await fleet.alarms()).toEqual([1, 2]);
});

test('the list counts a closed tab, and shows devices, sessions and publishers', async () => {
  const fleet = await open();
  await fleet.polylog('devices add pump --certificate');
  const tab = await fleet.withJwt('ann', { clientId: 'tab' });
  expect(await fleet.listed()).toContain('tab');
  const sensor = await fleet.backend({ clientId: 'sensor' });
  sensor.send({ cmd: 'publish', topic: 'commands/other', payload: '1', qos: 1, messageId: 1 });
  await sensor.expect('puback');
  const others = [
    await fleet.withJwt('pump', { clientId: 'pump' }),
    await fleet.backend(persistent('logger')),
  ];
  tab.socket.destroy();
  for (const client of [sensor, ...others]) await disconnect(client);
  await eventually(async () => expect(await fleet.listed('--state connected')).toEqual([]));

  for (const options of ['', '--state offline'])
    expect(await fleet.listed(options)).toEqual(['logger', 'pump', 'sensor']);
  for (const options of ['--state transient', '--search tab'])
    expect(await fleet.listed(options)).toEqual(['tab']);
  expect((await fleet.polylog('devices list')).err).toContain('never published: 1.');
  expect((await fleet.polylog('devices show tab')).out).toContain('connection-lost');
});
