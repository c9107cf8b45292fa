// `npm run test:arm` installs the packed hub for arm64, and runs it under QEMU on Debian for x86-64. A data
// directory and a backup go from this machine to the emulated one, and the directory comes back.
import { deepEqual, equal, ok } from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { run } from '../helpers/child.ts';
import {
  type HubProcess,
  hubConfigText,
  OWN_PROGRAM,
  programOf,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';
import { npmMqttClients } from '../helpers/mqtt-clients.ts';
import { RawKafka } from '../helpers/raw-kafka.ts';
import { nodeDirectory } from './node-binary.ts';

const PLATFORMS = [
  {
    name: 'arm64',
    node: '26.15.1',
    cpu: 'arm64',
    qemu: 'qemu-aarch64-static',
    root: '/usr/aarch64-linux-gnu',
  },
];
const DEBIAN_PACKAGES = 'kcat qemu-user-static libstdc++6-arm64-cross libatomic1-arm64-cross';
const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'];
const READINGS_PER_CODEC = 1_000;
const STEP_MS = 300_000;
const TOPIC = 'plant';
const SETTINGS = '[storage]\ncheck_interval = "1s"\n';
const ZSTD_MAGIC = Buffer.from('28b52ffd', 'hex');

/** A hub's command, and the program with its arguments that runs it. */
interface Installation {
  readonly runtime: readonly [string, ...string[]];
  readonly program: string;
}

const HOST: Installation = { runtime: [process.execPath], program: OWN_PROGRAM };

async function install(
  platform: (typeof PLATFORMS)[number],
  tarball: string,
  project: string,
): Promise<Installation> {
  mkdirSync(project);
  writeFileSync(join(project, 'package.json'), '{ "private": true }\n');
  const flags = [`--cpu=${platform.cpu}`, '--os=linux', '--libc=glibc', '--ignore-scripts', '--omit=dev'];
  await run('npm', ['install', ...flags, tarball], { workingDirectory: project, timeoutMs: STEP_MS });
  const node = join(await nodeDirectory(platform.name, platform.node), 'node');
  return {
    runtime: [platform.qemu, '-L', platform.root, node],
    program: programOf(join(project, 'node_modules/polylog')),
  };
}

function start({ runtime, program }: Installation, directory: string): Promise<HubProcess> {
  const config = join(directory, 'polylog.toml');
  writeFileSync(config, hubConfigText(join(directory, 'data'), SETTINGS));
  return startConfiguredHub(directory, config, runtime.slice(1), program, runtime[0]);
}

function polylog({ runtime: [node, ...flags], program }: Installation, ...args: string[]): Promise<Buffer> {
  return run(node, [...flags, program, ...args], { timeoutMs: STEP_MS });
}

/** Writes with every Kafka codec and over MQTT, and checks that a subscriber receives it all. Returns the values. */
async function write(hub: HubProcess, writer: string): Promise<string[]> {
  const mqtt = npmMqttClients[1]!;
  const kafka = await RawKafka.connect(hub.kafkaPort);
  await kafka.ensureTopic(TOPIC);
  kafka.close();
  const subscription = await mqtt.subscribe(hub.mqttPort, `${TOPIC}/#`, 1);
  const values: string[] = [];
  for (const codec of CODECS) {
    const readings = Array.from({ length: READINGS_PER_CODEC }, (_, n) =>
      JSON.stringify({ writer, codec, n }),
    );
    const input = readings.map((reading) => `${TOPIC}/1|${reading}\n`).join('');
    const flags = ['-b', `127.0.0.1:${hub.kafkaPort}`, '-t', TOPIC, '-K', '|', '-z', codec];
    await run('kcat', ['-P', ...flags], { input, timeoutMs: STEP_MS });
    values.push(...readings);
  }
  const message = { topic: `${TOPIC}/1`, payload: Buffer.from(writer), userProperties: [] };
  await mqtt.publish(hub.mqttPort, message, 2);
  values.push(writer);
  for (const value of values) equal(`${(await subscription.next()).payload}`, value);
  await subscription.close();
  return values;
}

async function read(hub: HubProcess): Promise<string[]> {
  const kafka = await RawKafka.connect(hub.kafkaPort);
  const records = await kafka.fetchAll(TOPIC, 0);
  kafka.close();
  return records.map(({ value }) => `${value}`);
}

async function untilCompressed(hub: HubProcess, segments: number): Promise<void> {
  const topics = join(hub.dataDirectory, 'topics');
  const compressed = (): number =>
    readdirSync(topics, { recursive: true, encoding: 'utf8' })
      .filter((file) => file.startsWith(TOPIC) && file.endsWith('.log'))
      .filter((file) => readFileSync(join(topics, file)).includes(ZSTD_MAGIC)).length;
  const deadlineMs = Date.now() + STEP_MS;
  while (compressed() < segments) {
    ok(Date.now() < deadlineMs, `the hub compressed ${compressed()} of ${segments} segments`);
    await setTimeout(200);
  }
}

async function check(emulated: Installation, directory: string): Promise<void> {
  const archive = join(directory, 'host.tar');
  let hub = await start(HOST, directory);
  const fromHost = await write(hub, 'host');
  await hub.stop();
  // A restart closes the segment, which is then compressed.
  hub = await start(HOST, directory);
  await untilCompressed(hub, 1);
  await polylog(HOST, 'backup', archive, '--admin', hub.adminUrl);
  await hub.stop();

  hub = await start(emulated, directory);
  deepEqual(await read(hub), fromHost);
  const all = [...fromHost, ...(await write(hub, 'emulated'))];
  await hub.kill();
  hub = await start(emulated, directory);
  await untilCompressed(hub, 2);
  deepEqual(await read(hub), all);
  equal((await hub.stop()).code, 0);
  await polylog(emulated, 'log', 'verify', hub.dataDirectory);

  hub = await start(HOST, directory);
  deepEqual(await read(hub), all);
  await hub.stop();

  const restored = join(directory, 'restored');
  mkdirSync(restored);
  await polylog(emulated, 'restore', archive, join(restored, 'data'));
  hub = await start(emulated, restored);
  deepEqual(await read(hub), fromHost);
  await hub.stop();
}

if (PLATFORMS.some(({ root }) => !existsSync(root))) {
  console.error(`Install these packages first: ${DEBIAN_PACKAGES}`);
  process.exit(1);
}
const directory = temporaryDirectory();
const packed = await run('npm', ['pack', '--silent', `--pack-destination=${directory.path}`], {
  timeoutMs: STEP_MS,
});
const tarball = join(directory.path, `${packed}`.trim());
let failed = 0;
for (const platform of PLATFORMS) {
  const project = join(directory.path, platform.name);
  try {
    await check(await install(platform, tarball, project), project);
    console.log(`ok: ${platform.name} with Node ${platform.node}`);
  } catch (error) {
    failed += 1;
    console.log(`FAILED: ${platform.name}`, error);
  }
}
directory.remove();
console.log(`${PLATFORMS.length - failed} passed, ${failed} failed`);
process.exit(failed === 0 ? 0 : 1);
