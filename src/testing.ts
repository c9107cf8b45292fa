// The `polylog/testing` entry point: a disposable hub for an application's tests.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { generateDevicePassword } from './config/definitions/generated-passwords.ts';
import { portOf } from './embedded/port.ts';
import { type Polylog, type PolylogOptions, startPolylog } from './polylog.ts';
import { fileValues, fleetValues, testConfig } from './testing/config.ts';
import { addDevices } from './testing/devices.ts';
import { withTestKey } from './testing/tokens.ts';

export interface TestPolylogOptions extends Omit<PolylogOptions, 'workingDirectory'> {
  /** Adds these devices. Without `configFile`, the hub has the settings of `polylog init --fleet`, and accepts tokens. */
  readonly fleet?: {
    /** Devices without a customer. */
    readonly devices?: readonly string[];
    /** The devices of each customer. */
    readonly customers?: Readonly<Record<string, readonly string[]>>;
  };
  /**
   * A hub's `polylog.toml`, to which `config` is added. Its listeners get free loopback ports and no TLS. Its
   * directories, cluster, backups, bridges, sinks, login service and JWT keys are not used.
   */
  readonly configFile?: string;
}

export interface TestPolylog extends Polylog {
  /** The temporary directory, which `close` removes. */
  readonly directory: string;
  /** The `host:port` of the first Kafka listener. Like the URLs, it throws RangeError if there is no such listener. */
  readonly kafkaBroker: string;
  /** Such as `mqtt://127.0.0.1:40001`. */
  readonly mqttUrl: string;
  /** The admin API and the dashboard, such as `http://127.0.0.1:40002`. */
  readonly adminUrl: string;
  /** The password of every user and device from `fleet` and `configFile`, such as `admin` and `backend`. */
  readonly password: string;
  /** Signs a JWT that the hub accepts for an hour, such as `token({ sub: 'ann', customer: 'acme' })`. */
  token(claims: Readonly<Record<string, unknown>>): Promise<string>;
}

/**
 * Starts a hub in a new temporary directory, with the listeners `kafka`, `mqtt` and `http` on free loopback ports unless
 * `config.listener` is set. Relative paths in `config` are resolved in that directory.
 * @throws as {@link startPolylog} does, or RangeError if a device or customer is refused
 */
export async function startTestPolylog(options: TestPolylogOptions = {}): Promise<TestPolylog> {
  const directory = await mkdtemp(path.join(tmpdir(), 'polylog-test-'));
  const remove = () => rm(directory, { recursive: true, force: true });
  const { polylog, config, password, token } = await start(options, directory).catch(
    async (error: unknown) => {
      await remove();
      throw error;
    },
  );
  const firstListener = (protocol: string) => {
    const listener = config.listener?.find((candidate) => candidate.protocol === protocol);
    if (listener === undefined) throw new RangeError(`the hub has no ${protocol} listener`);
    return { address: polylog.address(listener.name), scheme: listener.tls ? `${protocol}s` : protocol };
  };
  const urlOf = (protocol: string): string => {
    const { scheme, address } = firstListener(protocol);
    return `${scheme}://${address}`;
  };
  const close = () => polylog.close().finally(remove);
  return {
    ...polylog,
    directory,
    password,
    token,
    get kafkaBroker() {
      return firstListener('kafka').address;
    },
    get mqttUrl() {
      return urlOf('mqtt');
    },
    get adminUrl() {
      return urlOf('http');
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

async function start({ fleet, configFile, ...options }: TestPolylogOptions, directory: string) {
  const password = generateDevicePassword('sha-512');
  const { devices = [], customers } = fleet ?? {};
  let base = {};
  if (configFile !== undefined) base = await fileValues(configFile, password);
  else if (fleet !== undefined) base = fleetValues(password, customers !== undefined);
  const { config, token } = await withTestKey(testConfig(base, options.config ?? {}), directory);
  const polylog = await startPolylog({ ...options, config, workingDirectory: directory });
  try {
    await addDevices(portOf(polylog), devices, customers ?? {}, password);
  } catch (error) {
    await polylog.close();
    throw error;
  }
  return { polylog, config, password, token };
}
