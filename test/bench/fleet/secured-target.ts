// One hub, or a cluster, that runs the file of `polylog init --fleet`, with a login from `polylog devices add` for each device.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../../helpers/child.ts';
import { mergeToml } from '../../helpers/merge-toml.ts';
import { freePort } from '../../helpers/ports.ts';
import { BROADCAST_TOPIC, deviceNames } from './device.ts';
import { deviceTls } from './device-sockets.ts';
import { HEAP_REPORT_OPTIONS, requestHeapReport } from './heap-report.ts';
import { openKafkaBackend } from './kafka-backend.ts';
import { type NodesOptions, startNodes } from './nodes.ts';
import type { FleetTarget, Message } from './target.ts';

/** With a post-quantum key exchange, 1 GiB holds fewer than 9,000 devices. */
export const SECURED_MEMORY_MIB = 2048;
const COMMAND_TIMEOUT_MS = 1_800_000;
/** The file of release 0.7.0 has no topic for all devices. */
const BROADCAST_RULE = `\n[[access]]\nuser = "*"\nallow = ["read"]\nmqtt = "${BROADCAST_TOPIC}"\n`;

export interface SecuredTargetOptions extends NodesOptions {
  readonly devices: number;
  /** Settings to merge into the generated file. */
  readonly toml?: string;
  readonly isPostQuantum?: boolean;
  /** Enables `heapReport`. */
  readonly reportsHeap?: boolean;
}

export interface SecuredTarget extends FleetTarget {
  /** The duration of `polylog devices add`. */
  readonly addSeconds: number;
}

export async function startSecuredTarget(options: SecuredTargetOptions): Promise<SecuredTarget> {
  const { program, devices } = options;
  const home = join(options.directory, 'fleet');
  const read = (name: string) => readFileSync(join(home, name), 'utf8').trim();
  const polylog = (command: string, environment = {}) =>
    run(process.execPath, [program, ...command.split(' ')], {
      workingDirectory: home,
      environment,
      timeoutMs: COMMAND_TIMEOUT_MS,
    });
  mkdirSync(home);
  await polylog('init --fleet --host localhost');

  const configure = async () => {
    let text = read('polylog.toml').replaceAll(/\$\{POLYLOG_CONFIG_DIR\}/g, home);
    for (const port of [9093, 8883, 8084, 9643, 9640])
      text = text.replaceAll(`:${port}"`, `:${await freePort()}"`);
    if (!text.includes(BROADCAST_TOPIC)) text += BROADCAST_RULE;
    // `startConfiguredHub` finds the admin port by this name.
    return mergeToml(text.replace('name = "local"', 'name = "http"'), options.toml ?? '');
  };
  const running = await startNodes(options, configure, options.reportsHeap ? HEAP_REPORT_OPTIONS : []);
  const { hubs } = running;
  const kafkaPorts = hubs.map(({ kafkaPort }) => kafkaPort);

  writeFileSync(join(home, 'names.txt'), deviceNames(devices).join('\n'));
  const startMs = performance.now();
  await polylog(`devices add --from names.txt --out devices.json --admin ${hubs[0]!.adminUrl}`, {
    POLYLOG_USER: 'admin',
    POLYLOG_PASSWORD: read('admin.password'),
  });
  const addSeconds = (performance.now() - startMs) / 1000;
  const rows: { username: string; password: string }[] = JSON.parse(read('devices.json'));
  const passwords = new Map(rows.map(({ username, password }) => [username, password]));
  const ca = read('ca.pem');
  const headers = { authorization: `Basic ${btoa(`admin:${read('admin.password')}`)}` };
  return Object.assign(running, {
    addSeconds,
    access: {
      ports: hubs.map(({ mqttPort }) => mqttPort),
      tls: deviceTls(ca, options.isPostQuantum),
      loginOf: (username: string) => ({ username, password: Buffer.from(passwords.get(username)!) }),
    },
    heapReport: async () => (options.reportsHeap && hubs[0] ? requestHeapReport(hubs[0]) : undefined),
    openBackend: (onMessage: (message: Message) => void) =>
      openKafkaBackend(kafkaPorts, onMessage, { ca, password: read('backend.password') }),
    async get(path: string): Promise<unknown> {
      const response = await fetch(`${hubs[0]!.adminUrl}/api/v1/${path}`, { headers });
      if (!response.ok) throw new Error(`GET ${path}: ${response.status} ${await response.text()}`);
      return response.json();
    },
  });
}
