// The two brokers of a habit. Both use the certificates of `polylog init --fleet`, and equivalent rules.
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { Child, run } from '../../helpers/child.ts';
import { type HubProcess, OWN_PROGRAM, startConfiguredHub } from '../../helpers/hub-process.ts';
import { mergeToml } from '../../helpers/merge-toml.ts';
import { addressOf, freePort, LOOPBACK } from '../../helpers/ports.ts';

/** POLYLOG_HABITS_PROGRAM names another build's `main.cjs`, to show that a habit fails there. */
export const PROGRAM = process.env['POLYLOG_HABITS_PROGRAM'] ?? OWN_PROGRAM;

const MOSQUITTO_RULES = `pattern write readings/%u/#
pattern write status/%u/#
pattern read commands/%u/#
pattern read commands/@all/#
user backend
topic readwrite #
`;

export interface BrokerOptions {
  /** Default: `pump-7`. */
  readonly devices?: readonly string[];
  /** Settings to merge into the generated file. */
  readonly toml?: string;
  /** Default: POLYLOG_TEST_IO_THREADS. */
  readonly ioThreads?: number;
  /** Further variables for the hub's process. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Further lines for Mosquitto's TLS listener. */
  readonly mosquitto?: string;
  /** The address of the MQTT listeners, for devices in a network namespace. Default: loopback. */
  readonly bind?: string;
}

export interface Broker {
  readonly port: number;
  /** An additional MQTT listener without TLS, with the same logins and rules. */
  readonly plainPort: number;
  /** By device name, and for `backend`. */
  readonly passwords: ReadonlyMap<string, string>;
  readonly hub?: FleetHub;
  start(): Promise<void>;
  /** Mosquitto always gets SIGTERM, because it saves its sessions only at an exit. */
  stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void>;
}

export interface FleetHub {
  readonly process: HubProcess;
  readonly kafkaPort: number;
  readonly webSocketPort: number;
  /** Runs a command as the admin, in the fleet's directory, and returns its output. */
  polylog(...args: string[]): Promise<string>;
  /** Runs lines of the manual in the fleet's directory, and fails with the first that does. */
  shell(script: string): Promise<unknown>;
  get(path: string): Promise<Response>;
  problems(): Promise<{ kind: string; message: string }[]>;
}

export const deviceNames = ({ devices = ['pump-7'] }: BrokerOptions) => devices;

export async function startFleetHub(directory: string, options: BrokerOptions): Promise<Broker> {
  const read = (name: string) => readFileSync(join(directory, name), 'utf8').trim();
  const bind = options.bind ?? LOOPBACK;
  const [port, plainPort, kafkaPort] = [await freePort(), await freePort(), await freePort()];
  const webSocketPort = await freePort();
  const admin = addressOf(await freePort());
  const text = read('polylog.toml')
    .replace(/"[^"]*:8883"/, `"${bind}:${port}"`)
    .replace(':8084"', `:${webSocketPort}"`)
    .replace(':9643"', `:${await freePort()}"`)
    .replaceAll(':9093"', `:${kafkaPort}"`)
    .replace(addressOf(9640), admin);
  const plain = `[[listener]]\nname = "plain"\nprotocol = "mqtt"\nbind = "${bind}:${plainPort}"\nauth = ["plain"]`;
  const config = join(directory, 'polylog.toml');
  writeFileSync(config, mergeToml(`${text}\n\n${plain}\n`, 'log.format = "json"', options.toml ?? ''));

  const environment = {
    POLYLOG_ADMIN: admin,
    POLYLOG_USER: 'admin',
    POLYLOG_PASSWORD: read('admin.password'),
  };
  const headers = { authorization: `Basic ${btoa(`admin:${environment.POLYLOG_PASSWORD}`)}` };
  const variables = Object.entries(options.environment ?? {}).map((variable) => variable.join('='));
  const start = () =>
    startConfiguredHub(
      directory,
      config,
      [...variables, process.execPath],
      PROGRAM,
      'env',
      options.ioThreads,
    );
  const hub = {
    process: await start(),
    kafkaPort,
    webSocketPort,
    polylog: async (...args: string[]) =>
      `${await run(process.execPath, [PROGRAM, ...args], { workingDirectory: directory, environment })}`,
    shell: (script: string) =>
      run('sh', ['-ec', `polylog() { "${process.execPath}" "${PROGRAM}" "$@"; }\n${script}`], {
        workingDirectory: directory,
        environment: { POLYLOG_ADMIN: admin },
      }),
    get: (path: string) => fetch(`http://${admin}${path}`, { headers }),
    problems: async () => (await (await hub.get('/api/v1/problems')).json()).items,
  };
  writeFileSync(join(directory, 'names.txt'), deviceNames(options).join('\n'));
  await hub.polylog('devices', 'add', '--from', 'names.txt', '--out', 'devices.json');
  const rows: { username: string; password: string }[] = JSON.parse(read('devices.json'));
  const passwords = new Map(rows.map(({ username, password }) => [username, password]));
  return {
    port,
    plainPort,
    passwords: passwords.set('backend', read('backend.password')),
    hub,
    async start() {
      hub.process = await start();
    },
    stop: async (signal) => void (await (signal === 'SIGKILL' ? hub.process.kill() : hub.process.stop())),
  };
}

export async function startMosquitto(directory: string, options: BrokerOptions): Promise<Broker> {
  const write = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text, { mode: 0o600 });
    return join(directory, name);
  };
  const bind = options.bind ?? LOOPBACK;
  const [port, plainPort] = [await freePort(), await freePort()];
  const passwords = new Map(
    ['backend', ...deviceNames(options)].map((name) => [name, randomBytes(12).toString('hex')]),
  );
  const passwordFile = write('passwords', [...passwords].map((login) => `${login.join(':')}\n`).join(''));
  await run('mosquitto_passwd', ['-U', passwordFile]);
  const config = write(
    'mosquitto.conf',
    `user ${userInfo().username}
persistence true
persistence_location ${directory}/
max_queued_messages 0
password_file ${passwordFile}
acl_file ${write('rules', MOSQUITTO_RULES)}
listener ${plainPort} ${bind}
listener ${port} ${bind}
certfile ${directory}/hub.pem
keyfile ${directory}/hub.key
${options.mosquitto ?? ''}
`,
  );
  let child: Child;
  const broker: Broker = {
    port,
    plainPort,
    passwords,
    async start() {
      child = new Child('mosquitto', ['-c', config], { timeoutMs: 3_600_000 });
      await child.waitFor(/ running/);
    },
    async stop() {
      child.kill('SIGTERM');
      await child.finished;
    },
  };
  await broker.start();
  return broker;
}
