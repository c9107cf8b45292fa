// Runs the directory of `polylog init --fleet` in other places, and checks the host and CA in its devices' rows.
import '../helpers/preload.ts';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { startAdmin } from '../../src/admin/start-admin.ts';
import { startBroker } from '../../src/broker.ts';
import { PORTS } from '../../src/cli/init/secure-setup.ts';
import { runCommandLine } from '../../src/cli/program.ts';
import { Configuration } from '../../src/config/configuration.ts';
import { ignoredFleetWarnings } from '../../src/config/ignored-fleet.ts';
import { loadConfig } from '../../src/config/load.ts';
import { checkPaths } from '../../src/config/paths.ts';
import { packageFile } from '../../src/package-files.ts';
import { recordingLogger } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { certify } from '../helpers/pki.ts';

let root: string;
const pathOf = (name: string) => join(root, name);
const read = (name: string) => readFileSync(pathOf(name), 'utf8');
const edit = (from: string | RegExp, to: string) =>
  writeFileSync(pathOf('fleet/polylog.toml'), read('fleet/polylog.toml').replace(from, to));

async function polylog(command: string, directory = '.', environment = {}): Promise<string> {
  let output = '';
  const out = (text: string | Buffer) => {
    output += text;
  };
  const io = { environment, workingDirectory: pathOf(directory), out, err: out, write: async () => true };
  expect(await runCommandLine(command.split(' '), io), output).toBe(0);
  return output;
}

beforeEach(async () => {
  const directory = temporaryDirectory();
  onTestFinished(() => directory.remove());
  root = directory.path;
  mkdirSync(pathOf('state'));
  await polylog('init --fleet --host hub.example,192.0.2.7 fleet');
  edit(/^(bind = .*):\d+/gm, '$1:0');
});

async function load(directory: string, workingDirectory: string, settings: string[] = [], environment = {}) {
  const file = pathOf(`${directory}/polylog.toml`);
  const options = { file, workingDirectory: pathOf(workingDirectory), settings, environment };
  const loaded = (await loadConfig(options)).config!;
  return { options, loaded, problems: (await checkPaths(loaded)).map(({ message }) => message) };
}

async function start(directory = 'fleet', workingDirectory = directory) {
  const { options, loaded, problems } = await load(directory, workingDirectory);
  expect(problems).toEqual([]);
  const log = recordingLogger([]);
  const configuration = new Configuration({
    loaded,
    options,
    log,
    apply: (next) => broker.reconfigure(next),
  });
  const broker = await startBroker(loaded.broker, log, {
    startAdmin: (target, listeners) =>
      startAdmin({ target, listeners, version: 'test', log, operations: { configuration } }),
  });
  onTestFinished(() => broker.stop());
  const portOf = (listener: string) => broker.listeners().find(({ name }) => name === listener)!.port;
  const add = async (name: string, from = directory) => {
    const login = {
      POLYLOG_ADMIN: `127.0.0.1:${portOf('local')}`,
      POLYLOG_USER: 'admin',
      POLYLOG_PASSWORD: read(`${directory}/admin.password`).trim(),
    };
    const output = await polylog(`devices add ${name} --out ${name}.json`, from, login);
    return { output, ...JSON.parse(read(`${from}/${name}.json`))[0] };
  };
  return { broker, configuration, portOf, add };
}

describe('a generated directory', () => {
  test('moves without an edit, and does not start empty while its data is left behind', async () => {
    const first = await start();
    const { username, password, ca_file } = await first.add('pump-7');
    await first.broker.stop();
    renameSync(pathOf('fleet'), pathOf('etc'));
    expect((await load('etc', 'etc')).problems).toEqual([]);
    expect((await load('etc', 'state')).problems).toEqual([
      expect.stringContaining(`${pathOf('etc/data')} has data`),
    ]);
    expect((await load('etc', 'state', ['server.data_dir=other'])).problems).toEqual([]);

    renameSync(pathOf('etc/data'), pathOf('state/data'));
    const { portOf, configuration } = await start('etc', 'state');
    const login = { clientId: username, username, password, ca: read(`etc/${ca_file}`), reconnectPeriod: 0 };
    const device = await connectAsync(`mqtts://127.0.0.1:${portOf('mqtt')}`, login);
    await device.endAsync();
    expect(configuration.check(read('etc/polylog.toml'))).toMatchObject({ applied: [], needsRestart: [] });
  });

  test('leaves relative paths, defaults and a variable of the same name their meaning', async () => {
    const certificateOf = async (environment = {}) =>
      (await load('fleet', 'state', [], environment)).loaded.broker.listeners[0]?.tls?.cert;
    expect(await certificateOf({ POLYLOG_CONFIG_DIR: root })).toBe(pathOf('hub.pem'));
    edit(/_DIR\}/g, '_DIR:tls}');
    expect(await certificateOf()).toBe(pathOf('state/tls/hub.pem'));
    edit(/\$\{.*?\}\//g, '');
    expect(await certificateOf()).toBe(pathOf('state/hub.pem'));
  });
});

describe('the shipped files', () => {
  const shipped = (name: string) => readFileSync(packageFile('config', 'deploy', name), 'utf8');
  const imageDirectory = /^ENV POLYLOG_CONFIG=(.*)\/polylog.toml$/m.exec(shipped('Dockerfile'))![1]!;

  test('Compose runs the directory in place, and publishes its ports', () => {
    expect(parse(shipped('compose-fleet.yaml')).services.polylog).toMatchObject({
      volumes: [`.:${imageDirectory}`],
      working_dir: imageDirectory,
      ports: Object.values(PORTS).map((port) => `${port}:${port}`),
    });
  });

  test("the pod keeps its data on its volume, and reloads after its Secret's update", async () => {
    const manifest = shipped('kubernetes-fleet.yaml');
    const [service, statefulSet] = parseAllDocuments(manifest).map((document) => document.toJS());
    expect(service.spec.ports.map(({ port }) => port)).toEqual(Object.values(PORTS));
    const [{ workingDir, volumeMounts }] = statefulSet.spec.template.spec.containers;
    const [volume, secret] = volumeMounts.map(({ mountPath }) => pathOf(mountPath));
    mkdirSync(volume, { recursive: true });
    const projectSecret = (version: string) => {
      rmSync(secret, { recursive: true, force: true });
      mkdirSync(join(secret, version), { recursive: true });
      for (const [, name] of manifest.matchAll(/--from-file=(\S+)/g)) {
        copyFileSync(pathOf(`fleet/${name}`), join(secret, version, name));
        symlinkSync(join(version, name), join(secret, name));
      }
    };
    projectSecret('..1');
    const { broker, configuration } = await start(imageDirectory, workingDir);
    expect(broker.hub.topics.get('receipts')).toBeDefined();
    expect(existsSync(join(volume, 'data/node.json'))).toBe(true);
    expect(broker.certificates()[0]?.authority?.file).toMatch(/ca\.pem$/);
    projectSecret('..2');
    expect(await configuration.reload()).toMatchObject({ applied: [], needsRestart: [] });
  });

  test('the pod probes idle MQTT connections before a balancer forgets them', async () => {
    const statefulSet = parseAllDocuments(shipped('kubernetes-fleet.yaml'))[1]!.toJS();
    const [{ env }] = statefulSet.spec.template.spec.containers;
    const { loaded } = await load(
      'fleet',
      'fleet',
      [],
      Object.fromEntries(env.map(({ name, value }) => [name, value])),
    );
    const listeners = loaded.broker.listeners.filter(({ protocol }) => protocol.startsWith('mqtt'));
    expect(listeners.map(({ tcpKeepaliveMs }) => tcpKeepaliveMs)).toEqual([180_000, 180_000]);
  });

  test("the image's own configuration warns only if its secrets are a fleet's directory", async () => {
    writeFileSync(pathOf('state/polylog.toml'), shipped('container.toml'));
    const warningsOf = async (directory: string) =>
      ignoredFleetWarnings((await load(directory, '.', [], { POLYLOG_SECRETS: pathOf('fleet') })).loaded);
    expect(await warningsOf('state')).toMatchObject([
      { hint: expect.stringContaining(pathOf('fleet/polylog.toml')) },
    ]);
    expect(await warningsOf('fleet')).toEqual([]);
    rmSync(pathOf('fleet/backend.password'));
    expect(await warningsOf('state')).toEqual([]);
  });
});

describe('rows', () => {
  test('follow a reloaded public_host, whatever Kafka advertises', async () => {
    edit('hub.example:9093', 'hub-1:9093');
    const { add, configuration } = await start();
    expect(await add('a')).toMatchObject({ host: 'hub.example', ca_file: 'ca.pem' });
    edit('"hub.example"', '"192.0.2.7"');
    await configuration.reload();
    expect((await add('b')).host).toBe('192.0.2.7');
    edit('"192.0.2.7"', '"hub.example:8883"');
    expect((await configuration.reload()).issues).toMatchObject([{ key: 'server.public_host' }]);
  });

  test("without public_host, name the advertised host, or the certificate's instead of localhost", async () => {
    edit(/^public_host.*/m, '');
    edit('hub.example:9093', '192.0.2.7:9093');
    const { add, configuration } = await start();
    expect((await add('a')).host).toBe('192.0.2.7');
    edit('192.0.2.7:9093', 'localhost:9093');
    await configuration.reload();
    expect((await add('b')).host).toBe('hub.example');
  });

  test("name only a CA that issued the hub's certificate", async () => {
    const authority = await certify('Public root');
    const intermediate = await certify('Intermediate', { issuer: authority, isAuthority: true });
    const { cert, key } = await certify('hub.example', { issuer: intermediate });
    writeFileSync(pathOf('fleet/hub.pem'), cert + intermediate.cert);
    writeFileSync(pathOf('fleet/hub.key'), key);
    const { add } = await start();
    expect(await add('a')).toMatchObject({ ca_file: '', output: expect.stringContaining('CN=Public root') });
    writeFileSync(pathOf('state/ca.pem'), read('fleet/ca.pem') + authority.cert);
    expect((await add('b', 'state')).ca_file).toBe('ca.pem');
    copyFileSync(pathOf('state/ca.pem'), pathOf('fleet/ca.pem'));
    expect((await add('c', '.')).ca_file).toBe('fleet/ca.pem');
  });
});
