// Models of Tasmota, ESPHome and Shelly in the fleets of their layouts, on one node and on three.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { IPublishPacket } from 'mqtt-packet';
import { describe, expect, onTestFinished, test } from 'vitest';
import { DEFAULT_TEMPLATES } from '../../protocols/mapping/device-topics.ts';
import type { DeviceTemplates } from '../../protocols/port/index.ts';
import { fleetMqttSettings, fleetTables } from '../../src/cli/init/fleet.ts';
import { LAYOUTS } from '../../src/cli/init/topic-layouts.ts';
import type { Broker } from '../../src/lifecycle/running-broker.ts';
import { startCluster } from '../helpers/cluster.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { type Connected, connect, publish, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { expectCommands } from './added-fleet.ts';

const POLL = { timeout: 15_000 };
const NOT_AUTHORIZED = 0x87;

interface Firmware {
  readonly templates: DeviceTemplates;
  readonly readings: readonly string[];
  /** Retained. The first is also the will. */
  readonly status: readonly string[];
  /** Each is a SUBSCRIBE of its own. */
  readonly filters: readonly string[];
  readonly commands: readonly string[];
  /** The topics that it writes, although no rule allows that. */
  readonly denied?: readonly string[];
  readonly row: Readonly<Record<string, string>>;
  readonly reservedName: string;
}

const FIRMWARE: Readonly<Record<string, Firmware>> = {
  tasmota: {
    templates: LAYOUTS.tasmota,
    readings: ['tele/one/SENSOR', 'stat/one/RESULT'],
    status: ['tele/one/LWT'],
    filters: ['cmnd/one/#', 'cmnd/tasmotas/#', 'cmnd/one_fb/#'],
    commands: ['cmnd/one/POWER', 'cmnd/tasmotas/Status'],
    denied: ['cmnd/one/POWER', 'tasmota/discovery/A4CF12B3C4D5/config'],
    row: { status_topic: 'tele/one/LWT', commands_filter: 'cmnd/one/#', broadcast_filter: 'cmnd/tasmotas/#' },
    reservedName: 'tasmotas',
  },
  esphome: {
    templates: LAYOUTS.esphome,
    readings: ['one/sensor/heat/state', 'one/cover/gate/position/state', 'one/debug'],
    status: ['one/status', 'homeassistant/switch/one/relay/config', 'esphome/discover/one'],
    filters: [
      'esphome/discover',
      'esphome/ping/one',
      'esphome/logs/one',
      'one/switch/relay/command',
      'one/cover/gate/tilt/command',
    ],
    commands: ['one/switch/relay/command', 'esphome/discover', 'one/cover/gate/tilt/command'],
    row: { readings_topic: '', status_topic: 'one/status', commands_filter: 'one/+/+/command' },
    reservedName: 'homeassistant',
  },
  shelly: {
    templates: LAYOUTS.shelly,
    readings: ['one/events/rpc', 'one/status/switch:0', 'one/status', 'one/reply/rpc', 'one/announce'],
    status: ['one/online'],
    filters: ['one/rpc', 'one/command', 'one/command/switch:0', 'shellies/command'],
    commands: ['one/rpc', 'one/command/switch:0', 'shellies/command'],
    denied: ['shellies/announce'],
    row: { readings_topic: 'one/events/rpc', status_topic: 'one/online', commands_topic: 'one/rpc' },
    reservedName: 'shellies',
  },
  'commands within the readings': {
    templates: {
      ...DEFAULT_TEMPLATES,
      readings: ['{user}/#'],
      status: ['{user}/state/#'],
      commands: ['{user}/+/set'],
      ignoredDenials: ['{user}/+/set'],
    },
    readings: ['one', 'one/valve'],
    status: ['one/state', 'one/state/battery'],
    filters: ['one/+/set', 'commands/@all/#'],
    commands: ['one/valve/set', 'commands/@all'],
    denied: ['one/valve/set'],
    row: { readings_topic: 'one', commands_topic: '', broadcast_filter: 'commands/@all/#' },
    reservedName: 'receipts',
  },
};

const listener = (name: string, protocol: string) =>
  `[[listener]]\nname = "${name}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n`;
const tomlOf = (templates: DeviceTemplates) => `${listener('mqtt', 'mqtt')}${listener('api', 'http')}
[topics]
partitions = 3
[mqtt]
last_values = true
denied_action = "drop"
receipts_topic = "receipts"
${fleetMqttSettings(templates)}
[[user]]
name = "admin"
role = "admin"
password = "secret"
${fleetTables('', templates).replace('password_hash = ""', 'password = "secret"')}`;

/** The commands go to the first node, and the clients to the last. */
function fleetOf(brokers: readonly Broker[]) {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const portOf = (broker: Broker, listener: string) =>
    broker.listeners().find(({ name }) => name === listener)!.port;
  const admin = `127.0.0.1:${portOf(brokers[0]!, 'api')}`;
  const environment = { POLYLOG_ADMIN: admin, POLYLOG_USER: 'admin', POLYLOG_PASSWORD: 'secret' };
  const rowOf = (name: string) =>
    JSON.parse(readFileSync(join(path, 'rows.json'), 'utf8')).find(({ username }) => username === name);
  const polylog = (command: string, input = '') =>
    captureCommand(command, input, { environment, workingDirectory: path });
  const api = async (route: string, body?: object, broker = brokers[0]!) => {
    const headers = { authorization: `Basic ${btoa('admin:secret')}`, 'content-type': 'application/json' };
    const request = body ? { method: 'POST', body: JSON.stringify(body), headers } : { headers };
    return (await fetch(`http://127.0.0.1:${portOf(broker, 'api')}/api/v1/${route}`, request)).json();
  };
  return {
    polylog,
    api,
    rowOf,
    add: (names: string) => polylog(`devices add ${names} --out rows.json`),
    problemKinds: async () =>
      (await api('problems', undefined, brokers.at(-1))).items.map(({ kind }) => kind),
    consume: async (topic: string, format: string) =>
      (await polylog(`consume ${topic} --format ${format}`)).out.split('\n').filter(Boolean).sort(),
    async leave(client: Connected, name: string) {
      client.send({ cmd: 'disconnect' });
      await client.end();
      await expect.poll(() => api(`mqtt/devices/${name}`), POLL).toMatchObject({ connected: false });
    },
    async logIn(name: string, version: 4 | 5 = 4, clean = false) {
      const password = Buffer.from(name === 'backend' ? 'secret' : rowOf(name).password);
      const login = { clientId: name, username: name, password, clean };
      const client = await connect(portOf(brokers.at(-1)!, 'mqtt'), login, version);
      onTestFinished(() => void client.socket.destroy());
      const messages = () =>
        client.received.filter((packet): packet is IPublishPacket => packet.cmd === 'publish');
      return Object.assign(client, { messages });
    },
  };
}

async function startBrokers(nodeCount: number, toml: string): Promise<Broker[]> {
  const hub =
    nodeCount === 1 ? await startSecureHub(toml) : await startCluster({ toml: `anonymous = true\n${toml}` });
  onTestFinished(() => hub.stop());
  return 'nodes' in hub ? hub.nodes.map(({ broker }) => broker) : [hub.broker];
}

describe.each([...Object.keys(FIRMWARE).map((name) => [name, 1] as const), ['esphome', 3] as const])(
  '%s on %i node(s)',
  (name, nodeCount) => {
    const {
      templates,
      readings,
      status,
      filters,
      commands,
      denied = [],
      row,
      reservedName,
    } = FIRMWARE[name]!;

    test('a device has its commands, receipts and status from its addition to its removal', async () => {
      const brokers = await startBrokers(nodeCount, tomlOf(templates));
      const fleet = fleetOf(brokers);
      const added = await fleet.add('one two');
      expect([added.exitCode, added.err]).toEqual([0, expect.not.stringContaining('warning')]);
      expect(fleet.rowOf('one')).toMatchObject(row);
      expect(await fleet.add(`three ${reservedName}`)).toMatchObject({
        exitCode: 2,
        err: expect.stringContaining('fixed level'),
      });
      expect(await fleet.api('device-logins:add', { devices: [{ name: reservedName }] })).toMatchObject({
        results: [{ outcome: 'invalid' }],
      });

      await fleet.polylog('produce commands --key mistyped', 'lost\n');
      for (const topic of commands)
        await fleet.polylog(`produce commands --key ${topic} --header polylog.receipt=${topic}`, 'on\n');
      const device = await fleet.logIn('one');
      for (const topic of status) await publish(device, topic, { retain: true, payload: 'online' });
      for (const topic of denied)
        await publish(device, topic, { payload: commands.includes(topic) ? '' : 'own' });
      for (const topic of readings) await publish(device, topic, { payload: 'own' });
      for (const [index, topic] of filters.entries())
        device.send({ cmd: 'subscribe', messageId: 100 + index, subscriptions: [{ topic, qos: 1 }] });
      await expect
        .poll(
          () =>
            device
              .messages()
              .map(({ topic, payload }) => `${topic} ${payload}`)
              .sort(),
          POLL,
        )
        .toEqual(commands.map((topic) => `${topic} on`).sort());
      for (const { messageId } of device.messages()) device.send({ cmd: 'puback', messageId: messageId! });
      const receipts = async () =>
        (await fleet.consume('receipts', '%v'))
          .map((text) => JSON.parse(text))
          .map(({ id, outcome }) => `${id} ${outcome}`);
      await expect.poll(receipts, POLL).toEqual(commands.map((topic) => `${topic} acknowledged`).sort());

      expect(await fleet.consume('readings', '%k')).toEqual(readings.toSorted());
      expect(await fleet.consume('status', '%k')).toEqual(status.toSorted());
      expect(await fleet.consume('commands', '%k')).toEqual([...commands, 'mistyped'].sort());
      const topics = brokers[0]!.hub.topics.list().filter(({ name }) => !name.startsWith('__'));
      expect(topics.map(({ name }) => name).sort()).toEqual(['commands', 'readings', 'receipts', 'status']);
      expect(await fleet.problemKinds()).not.toContain('mqtt-access-denied');

      const subtopic = commands[0]!
        .split('/')
        .slice(commands[0]!.split('/').indexOf('one') + 1)
        .join('/');
      const sending = fleet.polylog(`devices send one again --subtopic ${subtopic} --wait 15s`);
      await expect.poll(() => device.messages().length, POLL).toBe(commands.length + 1);
      const { topic: sentTo, messageId } = device.messages().at(-1)!;
      device.send({ cmd: 'puback', messageId: messageId! });
      expect([sentTo, (await sending).out]).toEqual([commands[0], expect.stringContaining('acknowledged')]);

      const other = await fleet.logIn('two', 5);
      const own = [...readings, ...status, ...commands].filter((topic) => /\bone\b/.test(topic));
      for (const topic of own) {
        expect(await publish(other, topic)).toBe(NOT_AUTHORIZED);
        expect(await subscribe(other, topic)).toEqual([NOT_AUTHORIZED]);
      }
      expect(await fleet.problemKinds()).toContain('mqtt-access-denied');

      const backend = await fleet.logIn('backend');
      await subscribe(backend, { topic: status[0]!.replace('one', '+'), qos: 0 });
      expect((await fleet.polylog('devices remove one')).exitCode).toBe(0);
      await expect
        .poll(() => backend.messages().map(({ payload }) => `${payload}`), POLL)
        .toEqual(['online', '']);
      await expect.poll(async () => (await fleet.api('mqtt/retained?filter=%23')).items, POLL).toEqual([]);
    });
  },
);

test('a reload changes the topics of new devices, and reports a name that it has reserved', async () => {
  const hub = await startSecureHub(tomlOf(DEFAULT_TEMPLATES));
  onTestFinished(hub.stop);
  const fleet = fleetOf([hub.broker]);
  await fleet.add('shellies');
  await hub.reload(tomlOf(LAYOUTS.shelly));
  await fleet.polylog('access allow @devices write --mqtt {user}/rpc');
  expect((await fleet.add('one')).err).toContain(
    'one may write one/rpc. Without mqtt.keep_commands, its own messages can wait for it',
  );
  expect(fleet.rowOf('one').commands_topic).toBe('one/rpc');
  expect(await fleet.problemKinds()).toContain('device-name-reserved');
  await fleet.polylog('users create status', 'secret\n');
  expect((await fleet.polylog('devices mark status')).exitCode).not.toBe(0);
  await fleet.polylog('devices remove shellies');
  expect(await fleet.problemKinds()).not.toContain('device-name-reserved');
});

describe.each([
  ['clean', true],
  ['persistent', false],
])('a %s device', (_, clean) => {
  async function start(templates: DeviceTemplates) {
    const hub = await startSecureHub(tomlOf(templates));
    onTestFinished(hub.stop);
    const fleet = fleetOf([hub.broker]);
    await fleet.add('one');
    // These ask for no receipt, because a request for one makes the hub read a record that it could otherwise skip.
    const command = (topic: string, text: string) =>
      fleet.polylog(`produce commands --key ${topic}`, `${text}\n`);
    return { ...fleet, hub, command, wake: () => fleet.logIn('one', 4, clean) };
  }

  test('that may write its commands gets its own messages only while it is subscribed', async () => {
    const fleet = await start(LAYOUTS.tasmota);
    await fleet.polylog('access allow @devices write --mqtt cmnd/{user}/#');
    for (const qos of [0, 1] as const) {
      await fleet.command('cmnd/one/POWER', 'first');
      const device = await fleet.wake();
      device.send(publishPacket('cmnd/one/POWER', { payload: 'own', qos: 1 }));
      await expect.poll(() => device.received.some(({ cmd }) => cmd === 'puback'), POLL).toBe(true);
      await fleet.command('cmnd/one/POWER', 'second');
      // Tasmota sends this just before its SUBSCRIBE. A resumed session is already subscribed.
      if (!device.connack.sessionPresent)
        device.send(publishPacket('cmnd/one/POWER', { payload: '', qos: 0 }));
      device.send({ cmd: 'subscribe', messageId: 100, subscriptions: [{ topic: 'cmnd/one/#', qos }] });
      const payloads = () => device.messages().map(({ payload }) => `${payload}`);
      await expect.poll(payloads, POLL).toContain('second');
      const expected = device.connack.sessionPresent ? ['first', 'own', 'second'] : ['first', 'second'];
      expect(payloads()).toEqual(expected);
      device.send(publishPacket('cmnd/one/POWER', { payload: 'TOGGLE', qos: 1 }));
      await expect.poll(payloads, POLL).toEqual([...expected, 'TOGGLE']);
      // A clean start does not repeat the device's own message, although it is unacknowledged.
      for (const { messageId } of device.messages().slice(0, clean ? -1 : undefined))
        if (messageId) device.send({ cmd: 'puback', messageId });
      await fleet.leave(device, 'one');
    }
  });

  test('that was added before a change of templates queues the new topics from its subscription on', async () => {
    const fleet = await start(DEFAULT_TEMPLATES);
    await fleet.command('commands/one', 'old topic');
    await fleet.hub.reload(tomlOf(LAYOUTS.tasmota));
    await fleet.command('cmnd/one/POWER', 'too early');
    const first = await fleet.wake();
    await subscribe(first, { topic: 'cmnd/one/#', qos: 0 });
    await fleet.command('cmnd/one/POWER', 'live');
    await expectCommands(first, 'live');
    await fleet.leave(first, 'one');

    await fleet.command('cmnd/one/POWER', 'waiting');
    const second = await fleet.wake();
    if (clean) await subscribe(second, { topic: 'cmnd/one/#', qos: 0 });
    await expectCommands(second, 'waiting');
  });
});

test('every node of a cluster follows a reloaded [device_topics]', async () => {
  const toml = (templates: DeviceTemplates) => `anonymous = true\n${tomlOf(templates)}`;
  const cluster = await startCluster({ nodes: 2, toml: toml(DEFAULT_TEMPLATES) });
  onTestFinished(() => cluster.stop());
  await cluster.node(1).broker.reconfigure(cluster.configOf(1, { toml: toml(LAYOUTS.shelly) }));
  const other = cluster.node(2).broker;
  await expect.poll(() => other.config.topics.deviceTemplates, POLL).toEqual(LAYOUTS.shelly);
  expect(await fleetOf([other]).api('device-logins:add', { devices: [{ name: 'shellies' }] })).toMatchObject({
    results: [{ outcome: 'invalid' }],
  });
});

test.each([1, 3])(
  "a wall switch's command is reported as denied, and arrives once a rule allows it, on %i node(s)",
  async (nodeCount) => {
    const brokers = await startBrokers(nodeCount, tomlOf(LAYOUTS.tasmota));
    const fleet = fleetOf(brokers);
    await fleet.add('one');
    const device = await fleet.logIn('one', 4, true);
    device.send({ cmd: 'subscribe', messageId: 100, subscriptions: [{ topic: 'cmnd/one/#', qos: 0 }] });
    await device.expect('suback');
    for (const payload of ['', 'TOGGLE', '']) await publish(device, 'cmnd/one/POWER', { payload });
    expect((await fleet.api('problems', undefined, brokers.at(-1))).items).toContainEqual(
      expect.objectContaining({
        kind: 'mqtt-access-denied',
        message: expect.stringContaining('no rule allows write on mqtt "cmnd/one/POWER"'),
      }),
    );
    expect((await fleet.polylog('access allow one write --mqtt cmnd/one/POWER')).exitCode).toBe(0);
    await expect.poll(fleet.problemKinds, POLL).not.toContain('mqtt-access-denied');
    for (const { hub } of brokers) await hub.cluster.sync();
    device.send(publishPacket('cmnd/one/POWER', { payload: 'TOGGLE', qos: 0 }));
    await expectCommands(device, 'TOGGLE');
  },
);
