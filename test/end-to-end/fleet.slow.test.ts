// Runs a hub from the files of `polylog init --fleet`, with the logins of `polylog devices add`.
import { hashPassword } from '../../src/security/users/hashing.ts';
import '../helpers/preload.ts';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import type { IConnectPacket } from 'mqtt-packet';
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { startAdmin } from '../../src/admin/start-admin.ts';
import { startBroker } from '../../src/broker.ts';
import { runCommandLine } from '../../src/cli/program.ts';
import { Configuration } from '../../src/config/configuration.ts';
import { loadConfig } from '../../src/config/load.ts';
import { recordingLogger } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { TEST_IO_THREADS } from '../helpers/io-threads.ts';
import { connectPacket, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { RawMqtt } from '../helpers/raw-mqtt.ts';
import { TEST_ACTOR } from '../helpers/secure-hub.ts';

const NOT_AUTHORIZED = 0x87;
const TOPIC_NAME_INVALID = 0x90;
const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 600 } };
const directory = temporaryDirectory();
const pathOf = (name: string) => join(directory.path, name);
const read = (name: string) => readFileSync(pathOf(name), 'utf8');
const place = { environment: {}, workingDirectory: directory.path };

async function polylog(command: string) {
  let output = '';
  const out = (text: string | Buffer) => {
    output += text;
  };
  const write = async (text: string | Buffer) => {
    out(text);
    return true;
  };
  const code = await runCommandLine(command.split(' '), { ...place, out, err: out, write });
  return { code, output };
}

await polylog('init --fleet');
writeFileSync(pathOf('polylog.toml'), read('polylog.toml').replace(/127\.0\.0\.1:\d+/g, '127.0.0.1:0'));
const options = { ...place, file: pathOf('polylog.toml'), settings: ['topics.partitions=3'] };
const loaded = (await loadConfig(options)).config!;
const log = recordingLogger([]);
const configuration = new Configuration({ loaded, options, log, apply: (next) => broker.reconfigure(next) });
const broker = await startBroker(loaded.broker, log, {
  defaultIoThreads: TEST_IO_THREADS,
  startAdmin: (target, listeners) =>
    startAdmin({ target, listeners, version: 'test', log, operations: { configuration } }),
});
afterAll(async () => {
  await broker.stop();
  directory.remove();
});
const portOf = (listener: string) => broker.listeners().find(({ name }) => name === listener)!.port;
Object.assign(place.environment, {
  POLYLOG_ADMIN: `127.0.0.1:${portOf('local')}`,
  POLYLOG_USER: 'admin',
  POLYLOG_PASSWORD: read('admin.password').trim(),
});

function passwordOf(user: string): string {
  if (existsSync(pathOf(`${user}.password`))) return read(`${user}.password`).trim();
  return new RegExp(`^${user},${user},(\\w+)`, 'm').exec(read('devices.csv'))![1]!;
}

async function logIn(user: string, fields: Partial<IConnectPacket> = {}, version: 4 | 5 = 5) {
  const client = new RawMqtt(connectTls(portOf('mqtt'), '127.0.0.1', { ca: read('ca.pem') }), version);
  onTestFinished(() => void client.socket.destroy());
  client.version = version;
  client.send(
    connectPacket(version, {
      clientId: user,
      username: user,
      password: Buffer.from(passwordOf(user)),
      ...fields,
    }),
  );
  return Object.assign(client, { connack: await client.expect('connack') });
}

function kafka(username: string): Kafka {
  return new Kafka({
    brokers: [`127.0.0.1:${portOf('kafka')}`],
    ssl: { ca: read('ca.pem') },
    sasl: { mechanism: 'plain', username, password: passwordOf(username) },
    logLevel: logLevel.NOTHING,
  });
}

async function produce(username: string, topic: string, key: string, headers = {}): Promise<void> {
  const producer = kafka(username).producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer
    .send({ topic, messages: [{ key, value: username, headers }] })
    .finally(() => producer.disconnect());
}

const http = (user: string, path: string, body?: object) =>
  fetch(`http://127.0.0.1:${portOf('local')}${path}`, {
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
    headers: {
      'content-type': 'application/json',
      authorization: `Basic ${btoa(`${user}:${passwordOf(user)}`)}`,
    },
  });
const problems = async () => (await (await http('admin', '/api/v1/problems')).json()).items;

test('the topics exist from the start, and the secrets are private', async () => {
  for (const name of ['readings', 'status', 'commands', 'receipts'])
    expect(broker.hub.topics.get(name), name).toBeDefined();
  await polylog('devices add first');
  for (const name of ['backend.password', 'devices.csv'])
    expect(statSync(pathOf(name)).mode & 0o777).toBe(0o600);
});

describe('denials', () => {
  test("a device within its rules, and a bridge's default will, cause no problem", async () => {
    await polylog('devices add good');
    const will = { topic: '$SYS/broker/connection/good/state', payload: Buffer.from('0') };
    const device = await logIn('good', { will }, 4);
    expect(await subscribe(device, 'commands/good/#')).toEqual([1]);
    await publish(device, 'readings/good/temp');
    expect(await problems()).toEqual([]);
  });

  test('an MQTT 3.1.1 device outside its rules is reported until they allow it', async () => {
    await polylog('devices add stray');
    const device = await logIn('stray', { will: { topic: 'old/will', payload: Buffer.from('x') } }, 4);
    expect(await subscribe(device, 'old/set', '$share/team/commands/stray')).toEqual([0x80, 0x80]);
    for (let count = 0; count < 3; count++) await publish(device, 'old/temp');
    expect(await problems()).toMatchObject([
      {
        kind: 'mqtt-access-denied',
        message: 'client "stray" of user "stray" was denied: no rule allows write on mqtt "old/temp"',
        link: '#/devices?id=stray',
      },
    ]);
    const { output } = await polylog('devices show stray');
    expect(output).toMatch(/stray +3 +no rule allows write on mqtt "old\/temp"/);
    for (const missing of [
      'write on mqtt "old/will"',
      'read on mqtt "old/set"',
      'read on group "$share/team"',
    ])
      expect(output).toContain(missing);
    expect(await (await http('admin', '/metrics')).text()).toContain(
      '\npolylog_access_denied_mqtt_total 6\n',
    );

    writeFileSync(pathOf('guest.password'), 'secret');
    await broker.hub.users.put(
      TEST_ACTOR,
      'guest',
      { passwordHash: await hashPassword('secret'), role: 'viewer' },
      'create',
    );
    await polylog('access deny guest read --mqtt old/#');
    for (const path of ['problems', 'mqtt/devices/stray']) {
      const text = await (await http('guest', `/api/v1/${path}`)).text();
      expect(text).toContain('$share/team');
      expect(text).not.toMatch(/old\/(?:temp|set)/);
    }

    await polylog('access allow stray read,write --mqtt old/#');
    await polylog('access allow stray read --group $share/team');
    expect(await problems()).toEqual([]);
  });

  test('a producer and the access test both learn of a missing create right', async () => {
    expect((await polylog('access allow backend write --topic jobs --topic orders')).output).toMatch(
      /jobs.*orders/s,
    );
    await expect(produce('backend', 'jobs', 'a')).rejects.toThrow(/Not authorized/);
    expect(await problems()).toMatchObject([
      { kind: 'topic-creation-denied', message: expect.stringMatching(/"backend".*create on topic "jobs"/) },
    ]);
    expect(await polylog('access test backend write --topic jobs')).toEqual({
      code: 1,
      output: expect.stringMatching(/^DENIED\n.*not the create right/),
    });

    await polylog('topics create jobs');
    await polylog('access allow backend create --topic orders');
    for (const topic of ['jobs', 'orders']) {
      expect((await polylog(`access test backend write --topic ${topic}`)).code).toBe(0);
      await produce('backend', topic, 'a');
    }
    expect(await problems()).toEqual([]);
  });
});

describe('one device', () => {
  test('has a quota that admits its backlog, and the backend has none', async () => {
    await polylog('devices add uplink');
    const rateOf = (name: string) => broker.hub.quotas.meter({ name }, name).rate('producer_message_rate');
    expect(['uplink', 'backend'].map(rateOf)).toEqual([200, Infinity]);
    const [device, backend] = [await logIn('uplink'), await logIn('backend')];
    await subscribe(backend, 'readings/uplink');
    const backlog = Array.from({ length: 260 }, (_, index) => String(index));
    for (const payload of backlog) device.send({ cmd: 'publish', topic: 'readings/uplink', payload, qos: 0 });
    // Firmware that sleeps does not wait for the hub.
    device.send({ cmd: 'disconnect' });
    device.socket.end();
    for (const payload of backlog) expect(`${(await backend.expect('publish')).payload}`).toBe(payload);
  });

  test("cannot read another's messages", async () => {
    // One name is a prefix of the other.
    await polylog('devices add pump pump-1');
    const [other, pump, backend] = [await logIn('pump-1'), await logIn('pump'), await logIn('backend')];
    const sendAll = async () => {
      for (const topic of ['readings/pump-1', 'status/pump-1'])
        expect(await publish(other, topic, { retain: true })).toBeLessThan(0x80);
      expect(await publish(backend, 'commands/pump-1', { retain: true })).toBeLessThan(0x80);
    };
    await sendAll();
    for (const topic of ['commands/pump-1', 'readings/pump-1', 'status/+', 'receipts/#'])
      for (const prefix of ['', '$last/', '$replay/earliest/', '$share/backend/', '$queue/backend/'])
        expect(await subscribe(pump, prefix + topic), prefix + topic).toEqual([NOT_AUTHORIZED]);
    expect(await subscribe(pump, '$SYS/#', '$share/backend/#')).toEqual([NOT_AUTHORIZED, NOT_AUTHORIZED]);
    expect(await subscribe(pump, '#', '$last/+/+', '$replay/earliest/commands/#')).toEqual([1, 1, 1]);
    await sendAll();
    await publish(backend, 'commands/pump');
    expect(await pump.expect('publish')).toMatchObject({ topic: 'commands/pump' });

    for (const path of ['topics/commands/records', 'topics/readings/records', 'mqtt/devices/pump-1', 'users'])
      expect((await http('pump', `/api/v1/${path}`)).status, path).toBe(403);
    for (const topic of ['readings', 'status', 'commands', 'receipts'])
      expect((await polylog(`access test pump read --topic ${topic}`)).code).toBe(1);
  });

  test("cannot write another's messages or receipts", async () => {
    await polylog('devices add valve valve-1');
    const [other, backend] = [await logIn('valve-1'), await logIn('backend')];
    await subscribe(other, 'commands/valve-1');
    await subscribe(backend, '+/valve-1', 'readings/valve', 'receipts/backend');
    const valve = await logIn('valve', {
      will: { topic: 'status/valve-1', payload: Buffer.from('offline') },
    });
    for (const topic of ['readings', 'status', 'commands', 'receipts']) {
      for (const prefix of ['', '$delayed/1/'])
        expect(await publish(valve, `${prefix}${topic}/valve-1`)).toBe(
          topic === 'receipts' ? TOPIC_NAME_INVALID : NOT_AUTHORIZED,
        );
      await expect(produce('valve', topic, `${topic}/valve-1`)).rejects.toThrow(/Not authorized/);
    }
    const userProperties = { 'mqtt.topic': 'commands/valve-1', 'polylog.receipt': 'c-1' };
    await publish(valve, 'readings/valve', { properties: { userProperties } });
    const reading = await backend.expect('publish');
    expect(reading.topic).toBe('readings/valve');
    backend.send({ cmd: 'puback', messageId: reading.messageId! });
    // A takeover would publish the will.
    await logIn('valve');

    await produce('backend', 'commands', 'commands/valve-1', { 'polylog.receipt': 'c-1' });
    const command = await other.expect('publish');
    expect(`${command.payload}`).toBe('backend');
    other.send({ cmd: 'puback', messageId: command.messageId! });
    expect(JSON.parse(`${(await backend.expect('publish')).payload}`)).toMatchObject({
      id: 'c-1',
      clientId: 'valve-1',
      outcome: 'acknowledged',
    });
  });

  test('gets nothing over Kafka, and writes only its own topics over HTTP', async () => {
    await polylog('devices add meter');
    const admin = kafka('meter').admin();
    await admin.connect();
    onTestFinished(() => admin.disconnect());
    expect(await admin.listTopics()).toEqual([]);
    await expect(admin.fetchTopicOffsets('commands')).rejects.toThrow(/Not authorized/);
    const backend = await logIn('backend');
    await subscribe(backend, 'readings/meter', 'readings/other');
    const post = (path: string, body: object) => http('meter', `/api/v1/${path}`, body);
    for (const [path, body] of [
      ['mqtt/publish', { topic: 'readings/other', payload: 'x' }],
      ['topics/readings/records', { records: [{ key: 'readings/other', value: 'x' }] }],
      ['users', { name: 'other', password: 'x', retry: true }],
    ] as const)
      expect((await post(path, body)).status, path).toBe(403);
    const userProperties = [{ name: 'mqtt.topic', value: 'readings/other' }];
    expect((await post('mqtt/publish', { topic: 'readings/meter', payload: 'x', userProperties })).ok).toBe(
      true,
    );
    expect(await backend.expect('publish')).toMatchObject({ topic: 'readings/meter' });
  });

  test.each([
    ['a.b', 'a_b'],
    ['AA:01', 'aa:01'],
    ['tür@1', 'tur@1'],
  ])('named %s is separate from %s', async (name, other) => {
    await polylog(`devices add ${name} ${other}`);
    const device = await logIn(name);
    expect(await subscribe(device, `commands/${name}`, `commands/${other}`, '#')).toEqual([
      1,
      NOT_AUTHORIZED,
      1,
    ]);
    expect(await publish(device, `readings/${name}`)).toBeLessThan(0x80);
    expect(await publish(device, `readings/${other}`)).toBe(NOT_AUTHORIZED);
    expect((await logIn(name, { clientId: other })).connack.reasonCode).toBe(NOT_AUTHORIZED);
    for (const target of [other, name]) await produce('backend', 'commands', `commands/${target}`);
    expect(await device.expect('publish')).toMatchObject({ topic: `commands/${name}` });
  });

  test("cannot take another's client ID, connection or session", async () => {
    await polylog('devices add door door-1');
    const expectRefusals = async () => {
      for (const clientId of ['door-1', 'backend'])
        for (const clean of [true, false])
          expect((await logIn('door', { clientId, clean })).connack.reasonCode).toBe(NOT_AUTHORIZED);
    };
    await expectRefusals();
    const other = await logIn('door-1', PERSISTENT);
    await expectRefusals();
    await subscribe(other, 'commands/door-1');
    other.send({ cmd: 'disconnect' });
    await other.end();
    await produce('backend', 'commands', 'commands/door-1');
    await expectRefusals();
    expect(await (await logIn('door-1', PERSISTENT)).expect('publish')).toMatchObject({
      topic: 'commands/door-1',
    });
  });
});

describe('devices add', () => {
  test('warns of names that a spreadsheet changes, and adds nothing from a list that one has changed', async () => {
    expect(await polylog('devices add 000123 p-000123')).toEqual({
      code: 0,
      output: expect.stringContaining('numbers or dates: 000123. '),
    });
    writeFileSync(pathOf('modems.csv'), 'IMEI\r\n356938035643809\r\n3,56938E+14\r\n');
    expect(await polylog('devices add --from modems.csv')).toEqual({
      code: 1,
      output: expect.stringContaining('modems.csv:3: '),
    });
    expect(['3', '356938035643809'].filter((name) => broker.hub.users.get(name))).toEqual([]);
  });

  test.each(['line.csv', 'line.json'])('extends %s, and changes nothing when repeated', async (file) => {
    const name = file.replace('.', '-');
    writeFileSync(pathOf('names.txt'), `${name}-1\r\n${name}-2\r\n`);
    const row = JSON.parse((await polylog(`devices add ${name}-1 --out ${file} -o json`)).output);
    expect(row).toEqual({
      client_id: `${name}-1`,
      username: `${name}-1`,
      password: expect.stringMatching(/^[0-9a-z]{30}$/),
      host: '127.0.0.1',
      port: portOf('mqtt'),
      ca_file: 'ca.pem',
      readings_topic: `readings/${name}-1`,
      status_topic: `status/${name}-1`,
      commands_topic: `commands/${name}-1`,
      commands_filter: `commands/${name}-1/#`,
      broadcast_filter: 'commands/@all/#',
    });
    const command = `devices add --from names.txt --out ${file}`;
    expect((await polylog(command)).output).toContain('added: 1. Unchanged: 1.');
    const written = read(file);
    expect(written).toContain(row.password);
    expect((await polylog(command)).output).toContain('added: 0. Unchanged: 2.');
    expect(read(file)).toBe(written);
    expect(JSON.parse((await polylog(`devices add ${name}-1 --out ${file} -o json`)).output)).toEqual(row);
  });

  test('loses no password if the hub stores a user but reports a failure', async () => {
    const logins = broker.hub.users.deviceLogins!;
    const add = logins.add.bind(logins);
    const spy = vi.spyOn(logins, 'add').mockImplementationOnce(async (...request) => {
      await add(...request);
      return { error: 'storage', message: 'The change may not have been stored.' };
    });
    onTestFinished(() => spy.mockRestore());
    const names = Array.from({ length: 10 }, (_, index) => `cut-${index}`);
    const command = `devices add ${names.join(' ')}`;
    expect(await polylog(command)).toEqual({ code: 1, output: expect.stringContaining('again to continue') });
    expect((await polylog(command)).code).toBe(0);
    for (const name of names) expect((await logIn(name)).connack.reasonCode).toBe(0);
    expect(existsSync(pathOf('devices.csv.pending'))).toBe(false);
  });

  /** Fails a run before it creates its user. Returns a function that stores that request after all. */
  async function interrupt(name: string): Promise<() => Promise<unknown>> {
    const logins = broker.hub.users.deviceLogins!;
    const spy = vi.spyOn(logins, 'add').mockResolvedValue({ error: 'storage', message: 'Timed out.' });
    const { code } = await polylog(`devices add ${name}`);
    const request = spy.mock.calls[0]!;
    spy.mockRestore();
    expect(code).toBe(1);
    return () => logins.add(...request);
  }

  test('lists no password of an interrupted run if another station has added the device', async () => {
    await interrupt('moved');
    await polylog('devices add moved --out station-2.csv');
    expect(await polylog('devices add moved')).toEqual({
      code: 1,
      output: expect.stringContaining('skipped moved'),
    });
    expect(read('devices.csv')).not.toContain('moved');
    expect(existsSync(pathOf('devices.csv.pending'))).toBe(false);
  });

  test("loses no password if the hub stores an interrupted run's request late", async () => {
    const store = await interrupt('00:1a:2b');
    expect(statSync(pathOf('devices.csv.pending')).mode & 0o777).toBe(0o600);
    await polylog('devices add meanwhile');
    const { users } = broker.hub;
    expect(users.get('00:1a:2b')).toBeUndefined();
    await store();
    expect((await polylog('devices add 00:1a:2b')).code).toBe(0);
    expect((await logIn('00:1a:2b')).connack.reasonCode).toBe(0);
  });

  test('leaves other users alone, and restores a deleted one only on request', async () => {
    await polylog('devices add stolen');
    await polylog('users delete stolen');
    // This file is not told of the removal, so its row stays.
    await polylog('devices unblock stolen --out elsewhere.csv');
    const written = read('devices.csv');
    expect(await polylog('devices add stolen admin')).toEqual({
      code: 1,
      output: expect.stringContaining('Skipped: 2.'),
    });
    expect(broker.hub.users.get('stolen')).toBeUndefined();
    expect((await polylog('devices add stolen --restore')).code).toBe(1);
    expect((await polylog('devices readmit stolen --force')).code).toBe(0);
    expect((await logIn('stolen')).connack.reasonCode).toBe(0);
    expect(read('devices.csv')).toBe(written);
  });

  test('adds nothing if a name is invalid, or the output is foreign, locked or unwritable', async () => {
    writeFileSync(pathOf('order.csv'), 'serial\nnever\n');
    writeFileSync(pathOf('busy.csv.lock'), `${process.pid}`);
    for (const rest of [
      'a/b',
      '+',
      '#',
      'a*',
      '{user}',
      '$SYS',
      'order.csv',
      '--out order.csv',
      '--out busy.csv',
      '--out missing/a.csv',
      '--out a.xlsx',
    ])
      expect((await polylog(`devices add never ${rest}`)).code, rest).not.toBe(0);
    expect(broker.hub.users.get('never')).toBeUndefined();
    expect(read('order.csv')).toBe('serial\nnever\n');
  });
});
