// Runs the containers' commands with their files and variables, in a temporary directory and on free ports.
import { cpSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { demoConfig } from '../../src/cli/demo/config.ts';
import { loadConfig, readConfig } from '../../src/config/load.ts';
import { Child, run } from '../helpers/child.ts';
import { DEMO_ARGUMENTS, demoUrl } from '../helpers/demo.ts';
import { OWN_CHECKOUT, OWN_PROGRAM, temporaryDirectory } from '../helpers/hub-process.ts';

const LONG = { timeout: 90_000 };
const read = (name) => readFileSync(join(OWN_CHECKOUT, 'config/deploy', name), 'utf8');
const IMAGE_VARIABLES = Object.fromEntries(
  [...read('Dockerfile').matchAll(/^ENV (\w+)=(.*)$/gm)].map((match) => match.slice(1)),
);
const IMAGE_COMMAND = JSON.parse(/^CMD (.*)$/m.exec(read('Dockerfile'))[1]);

function temporaryRoot() {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  return path;
}

function startNode(argv, environment) {
  const child = new Child(process.execPath, argv, {
    environment,
    workingDirectory: OWN_CHECKOUT,
    timeoutMs: LONG.timeout,
  });
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await child.finished;
  });
  return child;
}

const polylog = async (argv, environment = {}) =>
  `${await run(process.execPath, [OWN_PROGRAM, ...argv], { environment, workingDirectory: OWN_CHECKOUT })}`;

/** Returns the listeners as configured. */
async function expectHealthy(root, variables) {
  const environment = { ...variables, POLYLOG__SERVER__DATA_DIR: join(root, 'data') };
  const file = environment.POLYLOG_CONFIG;
  const { listeners } = (
    await loadConfig({ file, environment, settings: [], workingDirectory: OWN_CHECKOUT })
  ).config.broker;
  for (const { name } of listeners) environment[`POLYLOG__LISTENER__${name}__BIND`] = '127.0.0.1:0';
  const [line] = await startNode([OWN_PROGRAM, ...IMAGE_COMMAND], environment).waitFor(
    /^\{.*"event":"ready".*\}$/m,
    LONG.timeout,
  );
  // In the container, the command uses port 9640 by default.
  const { port } = JSON.parse(line).listeners[listeners.findIndex((listener) => listener.port === 9640)];
  expect(await polylog(['health', '--admin', `127.0.0.1:${port}`], environment)).toBe('ready\n');
  return listeners;
}

it('answers polylog health in the Kubernetes pod', LONG, async () => {
  const root = temporaryRoot();
  const inside = (text) => text.replaceAll('/etc/', `${root}/`);
  const documents = parseAllDocuments(inside(read('kubernetes.yaml'))).map((document) => document.toJS());
  const [{ env, volumeMounts }] = documents.at(-1).spec.template.spec.containers;
  const mount = (volume) => volumeMounts.find(({ name }) => name === volume).mountPath;
  await polylog(['init', '--secure', '--host', 'polylog.plant.svc', mount('secrets')]);
  mkdirSync(mount('config'));
  writeFileSync(join(mount('config'), 'polylog.toml'), documents[0].data['polylog.toml']);
  const variables = Object.fromEntries(env.map(({ name, value = 'plant' }) => [name, value]));
  await expectHealthy(root, { ...JSON.parse(inside(JSON.stringify(IMAGE_VARIABLES))), ...variables });
});

it('keeps the volume names of the released Compose file', () => {
  const { name, volumes } = parse(read('compose.yaml'));
  expect({ name, volumes }).toEqual({ name: undefined, volumes: { data: null, secrets: null } });
});

it('does not open a demo listener to the network by its address alone', async () => {
  const settings = ['listener.admin.bind=0.0.0.0:0'];
  const options = { file: 'demo.toml', environment: {}, settings, workingDirectory: '/' };
  expect(JSON.stringify(readConfig(await demoConfig(1, settings), options).issues)).toContain('anonymous');
});

it('runs the open Compose file in its own project, and publishes its ports on loopback', LONG, async () => {
  const { name, services } = parse(read('compose-open.yaml'));
  expect(name).toBe('polylog-open');
  const listeners = await expectHealthy(temporaryRoot(), {
    ...IMAGE_VARIABLES,
    ...services.polylog.environment,
  });
  const outside = listeners.filter((listener) => listener.name !== 'kafka-inside');
  expect(services.polylog.ports).toEqual(outside.map(({ port }) => `127.0.0.1:${port}:${port}`));
});

it('runs the demo on the addresses that published ports reach', LONG, async () => {
  expect(parse(read('compose-open.yaml')).services.polylog.tmpfs).toEqual(['/tmp']);
  const host = IMAGE_VARIABLES.POLYLOG_DEMO_HOST;
  const options = { file: 'demo.toml', environment: {}, settings: [], workingDirectory: '/' };
  const { listeners } = readConfig(await demoConfig(1, [], host), options).config.broker;
  expect(listeners.map((listener) => listener.host)).toEqual(Array(4).fill('0.0.0.0'));
  const argv = DEMO_ARGUMENTS.map((argument) => argument.replace('127.0.0.1', host));
  const { port } = new URL(await demoUrl(startNode(argv, { ...IMAGE_VARIABLES, TMPDIR: temporaryRoot() })));
  expect(await (await fetch(`http://127.0.0.1:${port}/api/v1/info`)).json()).toMatchObject({ isDemo: true });
});

it('keeps the line ends of a script in a Windows checkout', async () => {
  const root = temporaryRoot();
  const script = 'config/deploy/cluster/create-secrets.sh';
  for (const file of ['.gitattributes', script]) cpSync(join(OWN_CHECKOUT, file), join(root, file));
  const git = (...argv) => run('git', ['-c', 'core.autocrlf=true', ...argv], { workingDirectory: root });
  await git('init');
  await git('add', '.');
  rmSync(join(root, script));
  await git('checkout', '--', script);
  expect(readFileSync(join(root, script), 'utf8')).not.toContain('\r');
});

it('writes the same edge configuration from packaged files with CRLF', LONG, async () => {
  const root = temporaryRoot();
  for (const name of ['package.json', 'config', 'dist/command'])
    cpSync(join(OWN_CHECKOUT, name), join(root, name), { recursive: true });
  symlinkSync(join(OWN_CHECKOUT, 'node_modules'), join(root, 'node_modules'));
  const generate = async () => {
    const site = join(root, 'site');
    rmSync(site, { recursive: true, force: true });
    await run(process.execPath, [join(root, 'dist/command/main.cjs'), 'init', '--edge', '--secure', site]);
    return readFileSync(join(site, 'polylog.toml'), 'utf8').replace(/^password_hash.*/m, '');
  };
  const expected = await generate();
  const profile = join(root, 'config/examples/edge.toml');
  writeFileSync(profile, readFileSync(profile, 'utf8').replaceAll('\n', '\r\n'));
  expect(await generate()).toBe(expected);
});
