// Installs the package outside the checkout, from a tarball and from a git URL, and uses each installation.
import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Child, run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { npmMqttClients } from '../helpers/mqtt-clients.ts';
import { freePort } from '../helpers/ports.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import type { InteropCase } from './case.ts';

const repository = join(import.meta.dirname, '..', '..');
/** Catches files or dependencies that are packed by mistake. The package is just below this limit. */
const PACKED_BYTES_MAX = 6 * 2 ** 20;
const INSTALL_MS = 300_000;
/** Moves the listeners of the default configuration to free ports. */
const FREE_PORTS = ['kafka', 'mqtt', 'mqtt-ws', 'admin'].flatMap((name) => [
  '--set',
  `listener.${name}.bind=127.0.0.1:0`,
]);

interface Packed {
  readonly filename: string;
  readonly size: number;
  readonly files: readonly { readonly path: string }[];
}

const APPLICATION = `
import { type ConsumedRecord, type MqttHooks, PolylogError, startPolylog } from 'polylog';
import { openAedesStore } from 'polylog/aedes';

const mqttHooks: MqttHooks = { authenticate: (_client, { userName }) => (userName ? {} : { refusal: 0x86 }) };
const polylog = await startPolylog({ config: { server: { data_dir: 'embedded' } }, mqttHooks });
const messages = await polylog.subscribe('plant/#');
await polylog.produce('plant', [{ key: 'plant/1', value: 'a' }]);
await polylog.publish('plant/2', 'b');
for await (const { topic } of messages) {
  console.log(topic);
  break;
}
for await (const record of polylog.consume('plant', { from: 1, follow: false })) {
  console.log((record satisfies ConsumedRecord).value?.toString());
}
console.log((await polylog.offsets('plant'))[0]?.logEnd, typeof openAedesStore);
// @ts-expect-error A value is a string or bytes.
await polylog.produce('plant', { value: 1 }).catch((error) => console.log(error instanceof PolylogError));
await polylog.close();
`;

const AEDES_APPLICATION = `
import { Aedes } from 'aedes';
import { startPolylog } from 'polylog';
import { openAedesStore } from 'polylog/aedes';

const polylog = await startPolylog({ config: { server: { data_dir: 'aedes' } } });
const aedes = await Aedes.createBroker(await openAedesStore(polylog));
aedes.publish({ topic: 'yard/gate', payload: 'open', qos: 1 }, async (error) => {
  console.log(error ?? parseInt(aedes.version), (await polylog.offsets('yard'))[0].logEnd);
  aedes.close(() => polylog.close());
});
`;

export const packageCases: readonly InteropCase[] = [
  installCase('a tarball packed in an unbuilt clone', pack, '--ignore-scripts'),
  installCase('a git URL', async (clone) => `git+${pathToFileURL(clone)}`),
];

function installCase(
  source: string,
  specifierOf: (clone: string) => Promise<string>,
  ...flags: string[]
): InteropCase {
  return {
    name: `npm install from ${source}: the command bridges Kafka to MQTT, and the library type-checks and runs, also beside aedes`,
    needs: [],
    timeoutMs: 3 * INSTALL_MS,
    async run() {
      const directory = temporaryDirectory();
      try {
        const clone = join(directory.path, 'clone');
        const project = join(directory.path, 'project');
        await cloneWorkingTree(clone);
        mkdirSync(project);
        writeFileSync(join(project, 'package.json'), '{ "private": true, "type": "module" }\n');
        await npm(project, 'install', '--omit=dev', ...flags, await specifierOf(clone));
        await checkCommand(project);
        await checkSystemdUnit(project);
        await checkLibrary(project);
        await checkAedes(project);
      } finally {
        directory.remove();
      }
    },
  };
}

/** Creates a repository with the working tree's files, including uncommitted changes but no build output. */
async function cloneWorkingTree(clone: string): Promise<void> {
  const listed = await run('git', [
    '-C',
    repository,
    'ls-files',
    '-z',
    '--cached',
    '--others',
    '--exclude-standard',
  ]);
  for (const file of `${listed}`.split('\0')) {
    if (file !== '' && existsSync(join(repository, file))) cpSync(join(repository, file), join(clone, file));
  }
  const git = (...args: string[]) =>
    run('git', ['-C', clone, '-c', 'user.name=test', '-c', 'user.email=test@example.invalid', ...args]);
  await git('init');
  await git('add', '.');
  await git('commit', '--no-gpg-sign', '-m', 'Snapshot');
}

async function npm(workingDirectory: string, ...args: string[]): Promise<string> {
  const flags = ['--no-audit', '--loglevel=warn'];
  const child = new Child('npm', [...args, ...flags], {
    workingDirectory,
    timeoutMs: INSTALL_MS,
  });
  const { code, stdout } = await child.finished;
  equal(code, 0, child.output);
  doesNotMatch(child.output, /EBADENGINE/);
  if (args[0] === 'pack' || args.includes('--ignore-scripts')) doesNotMatch(child.output, /install-scripts/);
  return `${stdout}`;
}

async function pack(clone: string): Promise<string> {
  const [{ filename, size, files }] = JSON.parse(await npm(clone, 'pack', '--json')) as [Packed];
  checkPackedFiles(files.map(({ path }) => path));
  ok(size < PACKED_BYTES_MAX, `the package has ${size} bytes`);
  return join(clone, filename);
}

function checkPackedFiles(paths: readonly string[]): void {
  const needed = [
    ...['dist/command/main.cjs', 'dist/command/command.cjs'],
    ...['dist/command/fetch.worker.cjs', 'dist/command/io.worker.cjs'],
    ...['dist/src/polylog.js', 'dist/src/polylog.d.ts', 'dist/src/aedes/aedes-store.d.ts'],
    ...['dist/src/fetch.worker.js', 'dist/protocols/net/threads/io.worker.js'],
    ...['dist/command/schema.worker.cjs', 'dist/command/relay.worker.cjs'],
    ...['config/polylog.toml', 'config/polylog.schema.json', 'config/deploy/polylog.service'],
    ...['README.md', 'LICENSE', 'CHANGELOG.md', 'package.json'],
    'protocols/LIMITS.md',
    ...['admin', 'backup', 'dashboard', 'features', 'security'].map((folder) => `src/${folder}/LIMITS.md`),
  ];
  deepEqual(
    needed.filter((path) => !paths.includes(path)),
    [],
  );
  const wrong =
    /^(?:test|src|storage|protocols|node_modules)\/|(?<!\.d)\.ts$|\.test\.|\.(?:tsbuildinfo|map)$|^\./;
  deepEqual(
    paths.filter((path) => wrong.test(path) && !needed.includes(path)),
    [],
  );
}

/** Starts from a configuration file, produces over Kafka, receives over MQTT and reads the offset over HTTP. */
async function checkCommand(workingDirectory: string): Promise<void> {
  const command = join(workingDirectory, 'node_modules/.bin/polylog');
  const polylog = async (...args: string[]) => `${await run(command, args, { workingDirectory })}`;
  // Without a file of its own, the command must find the default configuration inside the package.
  await polylog('check', ...FREE_PORTS);
  const ports = { kafka: await freePort(), mqtt: await freePort(), http: await freePort() };
  const listeners = Object.entries(ports).map(
    ([name, port]) => `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:${port}"\n`,
  );
  writeFileSync(join(workingDirectory, 'hub.toml'), `[log]\nformat = "json"\n${listeners.join('')}`);
  const hub = new Child(command, ['start', '--config', 'hub.toml'], {
    workingDirectory,
    timeoutMs: INSTALL_MS,
  });
  try {
    await hub.waitFor(/"event":"ready"/);
    const subscription = await npmMqttClients[0]!.subscribe(ports.mqtt, 'greetings/#', 1);
    const kafka = await RawKafka.connect(ports.kafka);
    await kafka.ensureTopic('greetings');
    const batch = recordBatch([
      { key: Buffer.from('greetings/en'), value: Buffer.from('hello'), headers: [] },
    ]);
    deepEqual(await kafka.produce('greetings', 0, batch), { error: 0, baseOffset: 0 });
    kafka.close();
    const { topic, payload } = await subscription.next();
    await subscription.close();
    deepEqual([topic, `${payload}`], ['greetings/en', 'hello']);
    const admin = `http://127.0.0.1:${ports.http}`;
    const response = await fetch(`${admin}/api/v1/topics/greetings/offsets`);
    const { partitions } = (await response.json()) as { partitions: { logEnd: number }[] };
    equal(partitions[0]?.logEnd, 1);
    match(await polylog('consume', 'greetings', '--admin', admin), /"value":"hello"/);
    ok(existsSync(join(workingDirectory, 'data', 'topics')));
  } finally {
    hub.kill('SIGTERM');
    await hub.finished;
  }
  equal((await hub.finished).code, 0);
}

/** Runs the unit's ExecStartPre command, with the project in place of /opt/polylog. */
async function checkSystemdUnit(project: string): Promise<void> {
  const config = join(project, 'node_modules/polylog/config');
  const unit = readFileSync(join(config, 'deploy/polylog.service'), 'utf8');
  const [, program = '', args = ''] = /^ExecStartPre=\/opt\/polylog\/(\S+) (.*)$/m.exec(unit) ?? [];
  const localArgs = args.split(' ').map((word) => word.replace('/etc/polylog', config));
  await run(join(project, program), [...localArgs, ...FREE_PORTS], {
    workingDirectory: project,
  });
}

/** Compiles an application against the installed declarations, without skipLibCheck, and runs it. */
async function checkLibrary(workingDirectory: string): Promise<void> {
  writeFileSync(join(workingDirectory, 'application.ts'), APPLICATION);
  const flags = ['--strict', '--module', 'nodenext', '--target', 'es2023', '--types', 'node'];
  await run(join(repository, 'node_modules/.bin/tsc'), [...flags, 'application.ts'], { workingDirectory });
  equal(
    `${await run(process.execPath, ['application.js'], { workingDirectory })}`,
    'plant/1\nb\n2 function\ntrue\n',
  );
}

/** Installs each supported major version of aedes in turn, on the same data. */
async function checkAedes(workingDirectory: string): Promise<void> {
  writeFileSync(join(workingDirectory, 'broker.js'), AEDES_APPLICATION);
  for (const [index, major] of [1, 2].entries()) {
    await npm(workingDirectory, 'install', '--strict-peer-deps', `aedes@${major}`);
    equal(`${await run(process.execPath, ['broker.js'], { workingDirectory })}`, `${major} ${index + 1}\n`);
  }
}
