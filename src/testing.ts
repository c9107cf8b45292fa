// The `polylog/testing` entry point: a disposable hub for an application's tests.
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { type Polylog, type PolylogConfig, type PolylogOptions, startPolylog } from './polylog.ts';

export interface TestPolylog extends Polylog {
  /** The temporary directory, which `close` removes. */
  readonly directory: string;
  /** The `host:port` of the first Kafka listener. Like the URLs, it throws RangeError if there is no such listener. */
  readonly kafkaBroker: string;
  /** Such as `mqtt://127.0.0.1:40001`. */
  readonly mqttUrl: string;
  /** The admin API and the dashboard, such as `http://127.0.0.1:40002`. */
  readonly adminUrl: string;
}

const LISTENERS = (['kafka', 'mqtt', 'http'] as const).map((protocol) => {
  return { name: protocol, protocol, bind: '127.0.0.1:0' };
});

/**
 * Starts a hub in a new temporary directory, with the listeners `kafka`, `mqtt` and `http` on free loopback ports unless
 * `config.listener` is set. Relative paths in `config` are resolved in that directory.
 * @throws as {@link startPolylog} does
 */
export async function startTestPolylog(
  options: Omit<PolylogOptions, 'workingDirectory'> = {},
): Promise<TestPolylog> {
  const config = withTestDefaults(options.config ?? {});
  const directory = await mkdtemp(path.join(tmpdir(), 'polylog-test-'));
  const remove = () => rm(directory, { recursive: true, force: true });
  const polylog = await startPolylog({ ...options, config, workingDirectory: directory }).catch(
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

function withTestDefaults(config: PolylogConfig): PolylogConfig {
  return {
    ...config,
    listener: config.listener ?? LISTENERS,
    // Timestamps and expiry follow a fake Date.
    storage: { clock_check: false, ...config.storage },
    // A new group would otherwise wait for further members.
    kafka: { group_initial_rebalance_delay: '0s', ...config.kafka },
  };
}
