// Runs a hub from the files of `polylog init --secure` and connects to each of its listeners.

import { createPrivateKey, randomBytes, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect, createServer } from 'node:tls';
import { Kafka, logLevel } from 'kafkajs';
import { connectAsync } from 'mqtt';
import { parse as parseToml } from 'smol-toml';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { startAdmin } from '../../src/admin/start-admin.ts';
import { startBroker } from '../../src/broker.ts';
import { createLocalCa, serverRequest } from '../../src/cli/init/local-ca.ts';
import { runCommandLine } from '../../src/cli/program.ts';
import { certificateWarnings } from '../../src/config/certificate-checks.ts';
import { readConfig } from '../../src/config/load.ts';
import { checkPaths } from '../../src/config/paths.ts';
import { formatIssue } from '../../src/config/sources.ts';
import type { Broker } from '../../src/lifecycle/running-broker.ts';
import { packageFile } from '../../src/package-files.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { TEST_IO_THREADS } from '../helpers/io-threads.ts';
import { Queue } from '../helpers/mqtt-clients.ts';
import { certify, revocationList } from '../helpers/pki.ts';

const directory = temporaryDirectory();
const pathOf = (name: string) => join(directory.path, name);
const read = (name: string) => readFileSync(pathOf(name), 'utf8');
const place = { environment: {}, workingDirectory: directory.path };
const parse = (toml: string, file = 'polylog.toml') => readConfig(toml, { ...place, file, settings: [] });

async function polylog(...argv: string[]) {
  const output: string[] = [];
  const out = (line: string) => void output.push(line);
  const code = await runCommandLine(argv, { ...place, out, err: out, write: async () => true });
  return { code, output: output.join('') };
}

let broker: Broker;
beforeAll(async () => {
  await polylog('init', '--secure');
  const toml = read('polylog.toml').replace(/127\.0\.0\.1:\d+/g, '127.0.0.1:0');
  const { config } = parse(`${toml}[kafka]\ngroup_initial_rebalance_delay = "0s"`);
  const log = { debug() {}, info() {}, warn() {}, error() {} };
  broker = await startBroker(config!.broker, log, {
    defaultIoThreads: TEST_IO_THREADS,
    startAdmin: (target, listeners) => startAdmin({ target, listeners, version: 'test', log }),
  });
});
afterAll(async () => {
  await broker.stop();
  directory.remove();
});

const addressOf = (listener: string) =>
  `127.0.0.1:${broker.listeners().find(({ name }) => name === listener)?.port}`;
const login = () => ({ username: 'admin', password: read('admin.password').trim() });

async function mqtt(url: string) {
  const client = await connectAsync(url, { ...login(), ca: read('ca.pem'), reconnectPeriod: 0 });
  onTestFinished(() => client.endAsync(true));
  return client;
}

async function https(path: string): Promise<string> {
  const options = { ca: read('ca.pem'), auth: `admin:${login().password}`, agent: false };
  const [response] = await once(get(`https://${addressOf('admin')}${path}`, options), 'response');
  return text(response);
}

describe('TLS listeners', () => {
  test('deliver payloads intact while output buffers are reused', async () => {
    const values = Array.from({ length: 60 }, (_, index) =>
      randomBytes([10, 3000, 20_000, 150_000][index % 4]!),
    );
    const queues = [new Queue<Buffer>(), new Queue<Buffer>(), new Queue<Buffer>()] as const;
    for (const [index, url] of [`mqtts://${addressOf('mqtt')}`, `wss://${addressOf('mqtt-ws')}`].entries()) {
      const client = await mqtt(url);
      await client
        .on('message', (_topic, payload) => queues[index]!.push(payload))
        .subscribeAsync('bulk', { qos: 1 });
    }
    const sasl = { mechanism: 'plain', ...login() } as const;
    const kafka = new Kafka({
      brokers: [addressOf('kafka')],
      ssl: { ca: read('ca.pem') },
      sasl,
      logLevel: logLevel.NOTHING,
    });
    const producer = kafka.producer();
    const consumer = kafka.consumer({ groupId: 'bulk', maxWaitTimeInMs: 50, maxBytesPerPartition: 200_000 });
    onTestFinished(async () => void (await Promise.all([producer.disconnect(), consumer.disconnect()])));
    await producer.connect();
    for (let start = 0; start < values.length; start += 10)
      await producer.send({
        topic: 'bulk',
        messages: values.slice(start, start + 10).map((value) => ({ value })),
      });
    await consumer.subscribe({ topic: 'bulk', fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => queues[2].push(message.value!) });
    for (const queue of queues)
      for (const value of values) expect(value.equals(await queue.next())).toBe(true);
  });

  test('refuse a reload with a bad certificate, and apply a good one without dropping connections', async () => {
    const client = await mqtt(`mqtts://${addressOf('mqtt')}`);
    writeFileSync(pathOf('hub.pem'), '');
    await expect(broker.reconfigure(broker.config)).rejects.toThrow('hub.pem contains no PEM certificate');
    expect(await https('/api/v1/listeners')).toMatch(/"mqtt-ws"[^}]*"tls":true/);
    await (await createCertificates(directory.path)).renew({ expiresAtMs: 4e12 });
    await broker.reconfigure(broker.config);
    expect(
      (await https('/metrics')).match(/(?<=^polylog_tls_certificate_expiry_timestamp_seconds).*/gm),
    ).toEqual(['kafka', 'mqtt', 'mqtt-ws', 'admin'].map((name) => `{listener="${name}"} 4000000000`));
    await client.publishAsync('still/connected', '', { qos: 1 });
  });
});

describe('polylog init', () => {
  test('keeps secrets and the data directory private', () => {
    const modes = ['data', 'polylog.toml', 'ca.key', 'hub.key', 'admin.password'].map(
      (name) => statSync(pathOf(name)).mode & 0o777,
    );
    expect(modes).toEqual([0o700, 0o600, 0o600, 0o600, 0o600]);
    expect(read('polylog.toml')).not.toContain(login().password);
  });

  test('writes nothing if one file exists', async () => {
    mkdirSync(pathOf('used'));
    writeFileSync(pathOf('used/hub.key'), 'mine');
    expect(await polylog('init', '--secure', 'used')).toEqual({
      code: 1,
      output: expect.stringContaining('hub.key already exists'),
    });
    expect([readdirSync(pathOf('used')), read('used/hub.key')]).toEqual([['hub.key'], 'mine']);
  });

  test('offers --edge, which applies the packaged profile with and without --secure', async () => {
    expect((await polylog('init', 'offer')).output).toContain('polylog init --edge');
    const storageOf = (toml: string) => {
      const { storage, topics } = parseToml(toml);
      return { storage, topics };
    };
    const profile = storageOf(readFileSync(packageFile('config', 'examples', 'edge.toml'), 'utf8'));
    expect(profile.storage).toMatchObject({ flush_linger: '250ms', retention_size: '2GiB' });
    for (const flags of [[], ['--secure']]) {
      const name = `edge${flags.length}`;
      expect((await polylog('init', '--edge', ...flags, name)).output).toContain(
        'wait up to 250 ms for a shared flush',
      );
      const toml = read(`${name}/polylog.toml`);
      expect(storageOf(toml)).toEqual(profile);
      expect(toml).toContain('wait up to 250 ms for a shared flush');
      expect(parse(toml).config?.broker.listeners.some(({ tls }) => tls !== undefined)).toBe(
        flags.length > 0,
      );
    }
  });

  test('without --secure writes a loopback configuration', async () => {
    await polylog('init', 'plain');
    expect(parse(read('plain/polylog.toml')).config?.broker.listeners.map(({ host }) => host)).toEqual(
      Array(4).fill('127.0.0.1'),
    );
  });

  test('--rsa serves a client that offers only ECDHE-RSA', async () => {
    await polylog('init', '--secure', '--rsa', 'rsa');
    const server = createServer({ cert: read('rsa/hub.pem'), key: read('rsa/hub.key') }).listen(
      0,
      '127.0.0.1',
    );
    await once(server, 'listening');
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1', {
      ca: read('rsa/ca.pem'),
      maxVersion: 'TLSv1.2',
      ciphers: 'ECDHE-RSA-AES128-GCM-SHA256',
    });
    onTestFinished(() => void socket.destroy().once('close', () => server.close()));
    await once(socket, 'secureConnect');
    expect(new X509Certificate(read('rsa/ca.pem')).publicKey.asymmetricKeyType).toBe('rsa');
    expect((await polylog('init', '--rsa', 'other')).code).toBe(2);
  });

  test.each([[], ['--edge'], ['--secure'], ['--edge', '--secure']].map((flags) => ({ flags })))(
    'turns receipts on with $flags',
    async ({ flags }) => {
      const name = `receipts${flags.join('')}`;
      await polylog('init', ...flags, name);
      expect(parseToml(read(`${name}/polylog.toml`))).toMatchObject({ mqtt: { receipts_topic: 'receipts' } });
    },
  );

  test.each(['ecdsa', 'rsa'])('--renew replaces only the %s certificate, and adds names', async (keyType) => {
    const name = `renewed-${keyType}`;
    await polylog('init', '--secure', ...(keyType === 'rsa' ? ['--rsa'] : []), '--host', 'hub.example', name);
    const otherFiles = () =>
      readdirSync(pathOf(name)).map((file) => file === 'hub.pem' || read(`${name}/${file}`));
    const before = otherFiles();
    const { output } = await polylog('init', '--secure', '--host', '192.0.2.7', name);
    expect(output).toContain('init --renew');
    expect(output).not.toContain('remove');

    expect((await polylog('init', '--renew', '--host', '192.0.2.7', name)).code).toBe(0);
    const renewed = new X509Certificate(read(`${name}/hub.pem`));
    const ca = new X509Certificate(read(`${name}/ca.pem`));
    expect(renewed.checkIssued(ca) && renewed.verify(ca.publicKey)).toBe(true);
    expect(renewed.checkPrivateKey(createPrivateKey(read(`${name}/hub.key`)))).toBe(true);
    expect(renewed.subjectAltName).toBe(
      'DNS:hub.example, DNS:localhost, IP Address:127.0.0.1, IP Address:0:0:0:0:0:0:0:1, IP Address:192.0.2.7, DNS:127.0.0.1, DNS:192.0.2.7',
    );
    expect(otherFiles()).toEqual(before);
  });

  test('--renew extends an expired certificate, but not beyond its CA', async () => {
    const renewAfter = async (years: number) => {
      const ca = await createLocalCa(Date.now() - years * 365 * 86_400_000);
      const { cert } = await ca.issue(serverRequest(['localhost']));
      mkdirSync(pathOf('aged'), { recursive: true });
      for (const [file, pem] of Object.entries({
        'aged/ca.pem': ca.cert,
        'offline.key': ca.key,
        'aged/hub.pem': cert,
      }))
        writeFileSync(pathOf(file), pem);
      const result = await polylog('init', '--renew', '--ca-key', 'offline.key', 'aged');
      const leftMs = Date.parse(new X509Certificate(read('aged/hub.pem')).validTo) - Date.now();
      return { ...result, daysLeft: Math.round(leftMs / 86_400_000) };
    };
    expect(await renewAfter(3)).toMatchObject({ code: 0, daysLeft: 730 });
    expect(await renewAfter(9)).toEqual({
      code: 0,
      daysLeft: 365,
      output: expect.stringContaining('the CA also expires'),
    });
    expect(await renewAfter(11)).toMatchObject({ code: 1, output: expect.stringContaining('expired on') });
  });

  test("--renew refuses a missing or wrong key, and another CA's certificate", async () => {
    await polylog('init', '--secure', 'foreign');
    writeFileSync(pathOf('foreign/hub.pem'), read('hub.pem'));
    for (const [key, message] of [
      ['missing.key', '--ca-key'],
      ['ca.key', 'is not the key of'],
      ['foreign/ca.key', 'was not issued by'],
    ] as const)
      expect(await polylog('init', '--renew', '--ca-key', key, 'foreign')).toEqual({
        code: 1,
        output: expect.stringContaining(message),
      });
    expect(read('foreign/hub.pem')).toBe(read('hub.pem'));
  });

  test('--host opens the listeners and names the certificate', async () => {
    const target = `a "b" \${c}`;
    await polylog('init', '--secure', '--host', 'Hub.Example, 192.0.2.7', target);
    expect(
      parse(read(`${target}/polylog.toml`), `${target}/polylog.toml`).config?.broker.listeners[0],
    ).toMatchObject({
      host: '0.0.0.0',
      advertised: { host: 'hub.example' },
      tls: { cert: pathOf(`${target}/hub.pem`) },
    });
    expect(new X509Certificate(read(`${target}/hub.pem`)).subjectAltName).toContain(
      'DNS:hub.example, IP Address:192.0.2.7',
    );
    for (const host of ['0.0.0.0', 'hub:9093', 'https://hub', '$(id)', ''])
      expect((await polylog('init', '--secure', '--host', host)).code).toBe(2);
  });
});

describe('listener settings', () => {
  const listener = (keys: string, protocol = 'kafka', host = '0.0.0.0') =>
    `[[listener]]\nname = "${protocol}"\nprotocol = "${protocol}"\nbind = "${host}:0"\n${keys}\n`;
  const TLS = 'tls.cert = "hub.pem"\ntls.key = "hub.key"\n';

  test.each([
    ['auth: "plain" would send credentials unencrypted', listener('auth = ["plain"]')],
    ['auth: "jwt" would send credentials unencrypted', listener('auth = ["jwt"]')],
    ['auth: must not be empty', listener('auth = []')],
    ['does not apply to http', listener('auth = ["scram-sha-256"]', 'http')],
    ['"mtls" requires TLS', listener('auth = ["mtls"]')],
    ['tls.ca: is missing', listener(`${TLS}auth = ["mtls"]`)],
    ['tls.ca: is missing', listener(`${TLS}auth = ["plain", "mtls"]\nanonymous = true`)],
    ['tls.ca: is missing', listener(`${TLS}auth = ["plain", "mtls"]\ntls.client_auth = "require"`)],
    ['would disable "mtls"', listener(`${TLS}tls.client_auth = "none"\nauth = ["mtls"]`)],
    ['tls.ca: has no effect', listener(`${TLS}tls.ca = "ca.pem"\nauth = ["plain"]`)],
    ['tls.crl: has no effect', listener(`${TLS}tls.crl = "crl.pem"\nauth = ["plain"]`)],
    [
      '"AES128-GCM" selects no cipher',
      listener(`${TLS}tls.ciphers = "HIGH:AES128-GCM:!MD5"\nauth = ["plain"]`),
    ],
    [
      '"TLS_NONE" selects no cipher',
      listener(`${TLS}tls.ciphers = "TLS_AES_128_GCM_SHA256:TLS_NONE"\nauth = ["plain"]`),
    ],
    ['tls.key: is missing', listener('tls.cert = "hub.pem"\nauth = ["plain"]')],
    ['http.auth: is missing', listener('auth = ["scram-sha-256"]') + listener('', 'http', '127.0.0.1')],
  ])('reports %s', (message, toml) => {
    expect(parse(toml).issues?.map(formatIssue)).toContainEqual(expect.stringContaining(message));
  });

  test('jwt and mtls without their settings are disabled with a warning if passwords remain', () => {
    const { broker, warnings } = parse(listener(`${TLS}auth = ["plain", "jwt", "mtls"]`)).config!;
    expect(broker.listeners).toMatchObject([{ auth: ['plain'], tls: { clientAuth: 'none' } }]);
    expect(warnings.map(formatIssue)).toEqual([
      expect.stringContaining('polylog.toml:7: listener.kafka.auth: "jwt" is disabled'),
      expect.stringContaining('"mtls" is disabled'),
    ]);
  });

  test('insecure_auth allows plain without TLS', () => {
    expect(parse(listener('auth = ["plain"]\ninsecure_auth = true')).issues).toBeUndefined();
  });

  test('check reports a CA without its root, and missing or expired revocation lists', async () => {
    const root = await certify('root');
    const plant = await certify('plant', { issuer: root, isAuthority: true });
    const toml = listener(`${TLS}tls.ca = "clients.pem"\ntls.crl = "crl.pem"\nauth = ["mtls"]`);
    const warningsWith = (ca: string, crl: string) => {
      writeFileSync(pathOf('clients.pem'), ca);
      writeFileSync(pathOf('crl.pem'), crl);
      return [...certificateWarnings(parse(toml).config!, Date.now())].map(formatIssue);
    };
    const plantList = await revocationList(plant);
    expect(warningsWith(plant.cert + root.cert, plantList + (await revocationList(root)))).toEqual([]);
    expect(warningsWith(plant.cert, plantList)).toEqual([
      expect.stringMatching(/tls.ca: .* lacks the root certificate of "CN=plant"/),
    ]);
    expect(warningsWith(plant.cert + root.cert, await revocationList(plant, [], Date.now() - 1000))).toEqual([
      expect.stringMatching(/tls.crl: .* has no list from "CN=root"/),
      expect.stringMatching(/tls.crl: .* expired at/),
    ]);
  });

  test('check reports a wrong key, expiry, an uncovered host and an exposed key', async () => {
    const toml = listener(`${TLS}auth = ["plain"]\nadvertised = "other.example:9093"`);
    const errors = await checkPaths(parse(toml.replace('hub.key', 'ca.key')).config!);
    expect(errors.map(formatIssue).join()).toMatch(
      /^polylog.toml:6: listener.kafka.tls.key: .* is not the private key/,
    );
    chmodSync(pathOf('hub.key'), 0o644);
    onTestFinished(() => chmodSync(pathOf('hub.key'), 0o600));
    expect([...certificateWarnings(parse(toml).config!, 5e12)].map(formatIssue)).toEqual(
      ['hub.pem expired at', 'ca.pem expired at', 'host other.example', 'readable by every user'].map(
        (part) => expect.stringContaining(part),
      ),
    );
  });
});
