// `polylog init --cluster` and its renewal. test/cluster/three-machines.cluster.ts runs the generated directories.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: the configuration's variables have this syntax.
import { createPrivateKey, X509Certificate } from 'node:crypto';
import {
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { readTlsFiles } from '../../../protocols/net/tls-files.ts';
import { createLocalCa, hostsOf, serverRequest } from '../../../src/cli/init/local-ca.ts';
import { certificateErrors, certificateWarnings } from '../../../src/config/certificate-checks.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { captureCommand } from './run-command.ts';

const CLUSTER = 'init --cluster hub-1,hub-2,hub-3';
const FLEET = 'init --fleet --host hub.example';
const environment = { OPS_PASSWORD: 'a password from the environment' };
let directory: ReturnType<typeof temporaryDirectory>;

const at = (name: string) => join(directory.path, 'fleet', name);
const read = (name: string) => readFileSync(at(name), 'utf8');
const certificate = (name: string) => new X509Certificate(read(name));
const edit = (change: (text: string) => string | Buffer) =>
  writeFileSync(at('polylog.toml'), change(read('polylog.toml')));
const polylog = (command: string) => captureCommand(command, '', { workingDirectory: at('.'), environment });

async function succeed(command: string) {
  const result = await polylog(command);
  expect(result.exitCode, result.err).toBe(0);
  return result;
}

function snapshot(): Record<string, string> {
  const names = readdirSync(at('.'), { recursive: true, encoding: 'utf8' }).sort();
  return Object.fromEntries(names.map((name) => [name, statSync(at(name)).isFile() ? read(name) : '']));
}

/** Loads a machine's directory in another place, without the fleet's directory. */
async function deploy(machine: string) {
  renameSync(at(`cluster/${machine}`), at('../moved'));
  rmSync(at('.'), { recursive: true });
  const { config, issues } = await loadConfig({
    file: at('../moved/polylog.toml'),
    environment,
    settings: [],
    workingDirectory: '/',
  });
  expect(issues).toBeUndefined();
  expect([...certificateErrors(config!), ...certificateWarnings(config!, Date.now())]).toEqual([]);
  return config!.validated;
}

beforeEach(() => {
  directory = temporaryDirectory();
  mkdirSync(at('.'));
});
afterEach(() => directory.remove());

it('writes a complete directory for each machine, and leaves the CA keys and the fleet as they are', async () => {
  await succeed(`${FLEET},192.0.2.7`);
  const before = snapshot();
  expect(await succeed(CLUSTER)).toMatchObject({ err: '', out: expect.stringContaining('--from data') });
  expect(snapshot()).toMatchObject(before);
  const names = readdirSync(at('cluster/hub-2')).sort();
  expect(names.join(' ')).toBe('ca.pem etcd-ca.pem etcd.env etcd.key etcd.pem hub.key hub.pem polylog.toml');
  const isPrivate = (name: string) => (statSync(at(`cluster/hub-2/${name}`)).mode & 0o077) === 0;
  expect(['etcd.key', 'hub.key', 'polylog.toml', '../../etcd-ca.key'].every(isPrivate)).toBe(true);
  expect(hostsOf(certificate('cluster/hub-2/hub.pem')).slice(0, 3)).toEqual([
    'hub.example',
    '192.0.2.7',
    'hub-2',
  ]);
  const isFromFleetCa = (name: string) =>
    certificate(`cluster/hub-2/${name}`).verify(certificate('ca.pem').publicKey);
  expect(['hub.pem', 'etcd.pem', 'etcd-ca.pem'].map(isFromFleetCa)).toEqual([true, false, false]);

  const written = snapshot();
  expect(await polylog(CLUSTER)).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining('already exists'),
  });
  expect((await polylog(`${CLUSTER} cluster/hub-1`)).err).toContain('already belongs to a cluster');
  expect(snapshot()).toEqual(written);
  const { server, listener } = await deploy('hub-2');
  expect(server).toMatchObject({ node_id: 2, public_host: 'hub.example' });
  expect(listener.flatMap(({ advertised }) => advertised ?? [])).toEqual([
    { host: 'hub-2', port: 9093 },
    { host: 'hub-2', port: 9641 },
  ]);
});

it.each(['in place', 'moved', 'copied'])(
  'reads the absolute paths of 0.7.0 in a directory that is %s',
  async (state) => {
    await succeed(FLEET);
    const home = at(state === 'in place' ? '.' : '../former');
    edit((text) => text.replaceAll('${POLYLOG_CONFIG_DIR}', home).replace(/^public_host.*\n/m, ''));
    if (state === 'copied') cpSync(at('.'), home, { recursive: true });
    expect((await succeed(CLUSTER)).err).toBe('');
    expect((await deploy('hub-3')).server.public_host).toBe('hub.example');
  },
);

it("keeps the owner's settings, comments, variables and files, as Notepad saved them", async () => {
  await succeed(FLEET);
  mkdirSync(at('keys'));
  cpSync(at('ca.pem'), at('keys/factory.pem'));
  const additions = `# For the night shift.
[[user]]
name = "ops"
password = "\${OPS_PASSWORD}"
[[volume]]
name = "cold"
path = "/srv/cold"
[[listener]]
name = "factory"
protocol = "kafka"
bind = "0.0.0.0:9193"
auth = ["plain"]
[listener.tls]
cert = 'hub.pem'
key = 'hub.key'
ca = 'keys/factory.pem'
client_auth = "require"`;
  edit((text) =>
    Buffer.from(
      `\uFEFF${text.replace('[server]', '[Server]\nNode_ID = 7')}${additions}`.replaceAll('\n', '\r\n'),
      'utf16le',
    ),
  );
  expect((await succeed(CLUSTER)).err).toMatch(/\/srv\/cold.*\n.*OPS_PASSWORD/);
  expect(read('cluster/hub-2/polylog.toml')).toContain(
    additions.slice(0, additions.indexOf('[listener.tls]')),
  );
  const { server, listener } = await deploy('hub-2');
  expect(server.node_id).toBe(8);
  expect(listener.at(-2)).toMatchObject({
    advertised: { host: 'hub-2', port: 9193 },
    tls: { ca: at('../moved/keys/factory.pem') },
  });
});

it("keeps a public CA's hub.pem for the devices, and issues and renews one for Kafka", async () => {
  await succeed(FLEET);
  const publicCa = await createLocalCa(Date.now());
  const { cert, key } = await publicCa.issue(serverRequest(['hub.example']));
  const files = Object.entries({ 'hub.pem': cert, 'hub.key': key, 'ca.pem': read('ca.pem') + publicCa.cert });
  for (const [name, content] of files) writeFileSync(at(name), content);
  expect((await succeed(CLUSTER)).err).toContain('another CA');
  expect((await succeed('init --renew')).out).toMatch(/hub-3.kafka.pem.*\n.*hub-3.etcd.pem/);
  for (const [name, content] of files) expect(read(`cluster/hub-3/${name}`)).toBe(content);
  const [kafka, mqtt] = (await deploy('hub-3')).listener;
  expect([kafka!.tls!.cert, mqtt!.tls!.cert]).toEqual([at('../moved/kafka.pem'), at('../moved/hub.pem')]);
});

it.each([
  ['', 4],
  [' --edge', 125],
])('gives the cluster of a fleet%s a linger of %i ms', async (flag, lingerMs) => {
  await succeed(FLEET + flag);
  await succeed(CLUSTER);
  expect((await deploy('hub-2')).cluster!.linger).toBe(lingerMs);
});

it('creates a new fleet, with RSA keys and IPv6 addresses', async () => {
  const { out } = await succeed(`${FLEET} --rsa --cluster 2001:db8::1,2001:db8::2,2001:db8::3`);
  expect(out).not.toContain('--from');
  expect(certificate('cluster/2001_db8__1/hub.pem').publicKey.asymmetricKeyType).toBe('rsa');
  expect((await deploy('2001_db8__1')).listener[0]).toMatchObject({
    bind: { host: '::' },
    advertised: { host: '2001:db8::1' },
  });
});

it('opens only the secured listeners of a fleet on loopback, and only with --host', async () => {
  await succeed('init --fleet --host localhost');
  expect((await polylog(CLUSTER)).err).toContain('--host');
  await succeed(`${CLUSTER} --host hub.example`);
  const { server, listener } = await deploy('hub-1');
  expect(server.public_host).toBe('hub.example');
  expect(listener.filter(({ bind }) => bind.host !== '0.0.0.0')).toMatchObject([{ name: 'local' }]);
});

it.each([
  ['init --cluster a,b', '3 to 7 machines'],
  ['init --cluster a,b,A', 'a twice'],
  ['init --cluster a,b,localhost', 'cannot reach'],
  ['init --cluster a,b,../c', 'host name'],
  [`${CLUSTER} --host hub.example`, 'has no polylog.toml'],
  [`${CLUSTER} --fleet`, '--host'],
])('refuses "%s"', async (command, reason) => {
  expect((await polylog(command)).err).toContain(reason);
  expect(snapshot()).toEqual({});
});

it.each([
  ['0.0.0.0:8883', '192.0.2.7:8883', 'only one machine'],
  ['0.0.0.0:8883', '0.0.0.0:9641', '9641'],
  ['0.0.0.0:9093', '127.0.0.1:9093', 'must reach every node'],
  ['/hub.key', '/ca.key', "CA's key"],
  ['/hub.key', '/missing.key', 'missing.key'],
])('writes nothing if %s was changed to %s', async (from, to, reason) => {
  await succeed(FLEET);
  edit((text) => text.replace(from, to));
  const before = snapshot();
  expect(await polylog(CLUSTER)).toMatchObject({ exitCode: 1, err: expect.stringContaining(reason) });
  expect(snapshot()).toEqual(before);
});

it('renews the certificates of all nodes and etcd members, or none', async () => {
  await succeed(FLEET);
  renameSync(at('ca.key'), at('../ca.key'));
  await succeed(`${CLUSTER} --ca-key ../ca.key`);
  renameSync(at('etcd-ca.key'), at('../mislaid'));
  const before = snapshot();
  const renewal = 'init --renew --ca-key ../ca.key --host new.example';
  expect(await polylog(renewal)).toMatchObject({ exitCode: 1, err: expect.stringContaining('etcd-ca.key') });
  expect(snapshot()).toEqual(before);

  renameSync(at('../mislaid'), at('../etcd-ca.key'));
  await succeed(renewal);
  const changed = Object.keys(before).filter((name) => snapshot()[name] !== before[name]);
  expect(changed).toEqual([
    ...[1, 2, 3].flatMap((id) => [`cluster/hub-${id}/etcd.pem`, `cluster/hub-${id}/hub.pem`]),
    'hub.pem',
  ]);
  for (const name of changed) {
    const [previous, renewed] = [new X509Certificate(before[name]!), certificate(name)];
    expect(renewed.checkPrivateKey(createPrivateKey(read(name.replace('.pem', '.key'))))).toBe(true);
    expect([renewed.issuer, renewed.keyUsage]).toEqual([previous.issuer, previous.keyUsage]);
    expect(hostsOf(renewed)).toEqual([
      ...hostsOf(previous),
      ...(name.endsWith('hub.pem') ? ['new.example'] : []),
    ]);
  }
  expect((await succeed(`${renewal} cluster/hub-2`)).out).toContain('hub-2/etcd.pem');
  rmSync(at('cluster'), { recursive: true });
  expect((await succeed(renewal)).err).toContain('no machine of the cluster was renewed');
});

it.each([
  ['before', ['init --renew --rsa', CLUSTER]],
  ['after', [CLUSTER, 'init --renew --rsa']],
])('each machine gets an RSA certificate that is added %s the move', async (_when, commands) => {
  for (const command of [FLEET, ...commands, 'init --renew']) await succeed(command);
  const { chains } = readTlsFiles({ cert: at('cluster/hub-2/hub.pem'), key: at('cluster/hub-2/hub.key') });
  expect(chains.map(([own]) => [own.publicKey.asymmetricKeyType, own.checkHost('hub-2')])).toEqual([
    ['ec', 'hub-2'],
    ['rsa', 'hub-2'],
  ]);
});

it("adds a machine with the others' settings, and with its own ID, names and keys", async () => {
  await succeed(FLEET);
  await succeed(CLUSTER);
  await succeed('init --renew --rsa --host new.example');
  const model = 'cluster/hub-1/polylog.toml';
  writeFileSync(at(model), `${read(model)}\n# A later change.\n`);
  const before = snapshot();
  expect(await succeed('init --add-machine hub-4')).toMatchObject({
    err: '',
    out: expect.stringContaining('node 4'),
  });
  expect(snapshot()).toMatchObject(before);
  expect(readdirSync(at('cluster/hub-4')).sort()).toEqual(readdirSync(at('cluster/hub-1')).sort());
  expect(read('cluster/hub-4/polylog.toml')).toContain('# A later change.');
  expect(read('cluster/hub-4/etcd.env')).not.toMatch(/^ETCD_/m);
  for (const name of ['hub.key', 'etcd.key']) {
    expect(Object.values(before)).not.toContain(read(`cluster/hub-4/${name}`));
    expect(statSync(at(`cluster/hub-4/${name}`)).mode & 0o077).toBe(0);
  }
  expect(read('cluster/hub-4/hub.pem').match(/BEGIN/g)).toHaveLength(2);
  expect(hostsOf(certificate('cluster/hub-4/hub.pem')).slice(0, 4)).toEqual([
    'hub.example',
    'new.example',
    'hub-4',
    'localhost',
  ]);
  expect(
    certificate('cluster/hub-4/etcd.pem').verify(certificate('cluster/hub-1/etcd-ca.pem').publicKey),
  ).toBe(true);
  expect((await succeed('init --renew')).out).toContain('hub-4/etcd.pem');

  await succeed('init --add-machine another');
  const { server, listener, cluster } = await deploy('another');
  expect(server.node_id).toBe(5);
  expect(listener.flatMap(({ advertised }) => advertised?.host ?? [])).toEqual(['another', 'another']);
  expect(cluster!.etcd.endpoints.map(({ host }) => host)).toEqual(['hub-1', 'hub-2', 'hub-3']);
});

it('adds no machine if its name is taken, or if a directory or a key is missing', async () => {
  const expectRefusal = async (name: string, reason: string) => {
    const before = snapshot();
    expect((await polylog(`init --add-machine ${name}`)).err).toContain(reason);
    expect(snapshot()).toEqual(before);
  };
  await succeed(FLEET);
  await expectRefusal('hub-4', 'has no machines');
  await succeed(CLUSTER);
  await expectRefusal('hub-2', 'already exists');
  await expectRefusal('localhost', 'cannot reach');
  rmSync(at('etcd-ca.key'));
  await expectRefusal('hub-4', 'etcd-ca.key');
  rmSync(at('cluster/hub-3'), { recursive: true });
  await expectRefusal('hub-4', 'no directory for hub-3');
});
