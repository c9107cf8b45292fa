// One hub that runs the file of `polylog init --fleet`, with a login from `polylog devices add` for each device.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../../helpers/child.ts';
import { startConfiguredHub } from '../../helpers/hub-process.ts';
import { mergeToml } from '../../helpers/merge-toml.ts';
import { addressOf, freePort } from '../../helpers/ports.ts';
import { BROADCAST_TOPIC, deviceContext, deviceNames } from './device.ts';
import { HEAP_REPORT_OPTIONS, requestHeapReport } from './heap-report.ts';
import { heapOptions, stopHub } from './hub-target.ts';
import { openKafkaBackend } from './kafka-backend.ts';
import type { FleetTarget } from './target.ts';

/** With a post-quantum key exchange, 1 GiB holds fewer than 9,000 devices. */
export const SECURED_MEMORY_MIB = 2048;
const COMMAND_TIMEOUT_MS = 1_800_000;
/** The file of release 0.7.0 has no topic for all devices. */
const BROADCAST_RULE = `\n[[access]]\nuser = "*"\nallow = ["read"]\nmqtt = "${BROADCAST_TOPIC}"\n`;

export interface SecuredTargetOptions {
  readonly directory: string;
  readonly program: string;
  readonly devices: number;
  readonly memoryMiB: number;
  readonly isPostQuantum?: boolean;
  /** Enables `heapReport`. */
  readonly reportsHeap?: boolean;
}

export interface SecuredTarget extends FleetTarget {
  /** The duration of `polylog devices add`. */
  readonly addSeconds: number;
}

export async function startSecuredTarget(options: SecuredTargetOptions): Promise<SecuredTarget> {
  const { program, devices, memoryMiB } = options;
  const home = join(options.directory, 'fleet');
  const config = join(home, 'polylog.toml');
  const read = (name: string) => readFileSync(join(home, name), 'utf8').trim();
  const polylog = (command: string, environment = {}) =>
    run(process.execPath, [program, ...command.split(' ')], {
      workingDirectory: home,
      environment,
      timeoutMs: COMMAND_TIMEOUT_MS,
    });
  mkdirSync(home);
  await polylog('init --fleet --host localhost');

  const adminAddress = addressOf(await freePort());
  let text = read('polylog.toml').replace(addressOf(9640), adminAddress);
  for (const port of [9093, 8883, 8084, 9643]) text = text.replaceAll(`:${port}"`, `:${await freePort()}"`);
  if (!text.includes(BROADCAST_TOPIC)) text += BROADCAST_RULE;
  const settings = `server.memory_limit = "${memoryMiB}MiB"\nlog.format = "json"\nkafka.group_initial_rebalance_delay = "0s"`;
  writeFileSync(config, mergeToml(text, settings));
  const preload = options.reportsHeap ? HEAP_REPORT_OPTIONS : [];
  const start = () => startConfiguredHub(home, config, [...heapOptions(memoryMiB), ...preload], program);
  const hubs = [await start()];
  const { kafkaPort, mqttPort } = hubs[0]!;

  writeFileSync(join(home, 'names.txt'), deviceNames(devices).join('\n'));
  const startMs = performance.now();
  await polylog(`devices add --from names.txt --out devices.json --admin http://${adminAddress}`, {
    POLYLOG_USER: 'admin',
    POLYLOG_PASSWORD: read('admin.password'),
  });
  const addSeconds = (performance.now() - startMs) / 1000;
  const rows: { username: string; password: string }[] = JSON.parse(read('devices.json'));
  const passwords = new Map(rows.map(({ username, password }) => [username, password]));
  const ca = read('ca.pem');
  return {
    addSeconds,
    access: {
      ports: [mqttPort],
      secureContext: deviceContext(ca, options.isPostQuantum),
      loginOf: (username) => ({ username, password: Buffer.from(passwords.get(username)!) }),
    },
    get pids() {
      return hubs.map(({ pid }) => pid);
    },
    heapReport: async () => (options.reportsHeap && hubs[0] ? requestHeapReport(hubs[0]) : undefined),
    openBackend: (onMessage) =>
      openKafkaBackend([kafkaPort], onMessage, { ca, password: read('backend.password') }),
    stopNode: (signal) => stopHub(hubs.pop()!, signal),
    startNode: async () => void hubs.push(await start()),
    close: async () => hubs.pop()?.kill(),
  };
}
