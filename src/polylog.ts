// The package entry point. `startPolylog` runs a hub inside the application's process.
import { stringify } from 'smol-toml';
import type * as z from 'zod';
import type { Hooks } from '../protocols/mqtt/hooks.ts';
import type { ListenerView, Logger } from '../protocols/port/index.ts';
// Loaded now, before an application's test installs fake timers.
import '../storage/base/timers.ts';
import type { configSchema } from './config/schema.ts';
import { type ConfigIssue, formatIssue } from './config/sources.ts';
import { withPort } from './embedded/port.ts';
import type { PolylogClient } from './embedded/types.ts';
import type { Broker } from './lifecycle/running-broker.ts';
import { packageVersion } from './package-files.ts';

export type {
  HookClient,
  HookConnect,
  HookPublish,
  Hooks as MqttHooks,
  Identity as HookIdentity,
} from '../protocols/mqtt/hooks.ts';
export type {
  ListenerView,
  Logger,
  ReceivedMessage,
} from '../protocols/port/index.ts';
export type { ConfigIssue } from './config/sources.ts';
export { PolylogError, type PolylogErrorCode, type RecordPosition } from './embedded/errors.ts';
export type {
  Bytes,
  ConsumedRecord,
  ConsumeOptions,
  PartitionOffsets,
  PolylogClient,
  ProduceRecord,
  PublishOptions,
  SubscribeOptions,
} from './embedded/types.ts';

/** The contents of `polylog.toml` as an object, such as `{ server: { data_dir: 'data' } }` (docs/reference/configuration.md). */
export type PolylogConfig = z.input<typeof configSchema>;

export interface PolylogOptions {
  readonly config?: PolylogConfig;
  /** Base for relative paths. Defaults to `process.cwd()`. */
  readonly workingDirectory?: string;
  /** Receives log events. By default they are discarded. */
  readonly log?: Logger;
  /**
   * Hooks that authenticate and authorize clients of the MQTT listeners. They do not apply to Kafka, HTTP or in-process
   * calls.
   */
  readonly mqttHooks?: Hooks;
}

export interface Polylog extends PolylogClient {
  /** Listeners in configuration order, with their bound ports. */
  listeners(): readonly ListenerView[];
  /** The `host:port` of a listener. Throws RangeError if it does not exist. */
  address(listener: string): string;
  /** Reasons why the hub is not ready; empty if it is. */
  ready(): readonly string[];
  /** Disconnects clients gracefully and flushes all data. Resolves within 5 s, unless logs are still closing. */
  close(): Promise<void>;
  /** Calls {@link close}, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** An invalid configuration. The message has one line per issue. */
export class PolylogConfigError extends Error {
  readonly code = 'config';
  readonly issues: readonly ConfigIssue[];

  constructor(issues: readonly ConfigIssue[]) {
    super(
      issues
        .map((issue) => (issue.key === '' ? formatIssue(issue) : `${issue.key}: ${issue.message}`))
        .join('\n'),
    );
    this.name = 'PolylogConfigError';
    this.issues = issues;
  }
}

/**
 * Resolves when the logs are recovered and the listeners are bound. Opens no port unless a listener is configured.
 * @throws PolylogConfigError, or a startup error such as a locked data directory or an address already in use
 */
export async function startPolylog(options: PolylogOptions = {}): Promise<Polylog> {
  const { config = {}, workingDirectory = process.cwd(), log = SILENT_LOGGER, mqttHooks = {} } = options;
  if (typeof log?.info !== 'function')
    throw new TypeError(
      'The option "log" must be an object with the methods debug, info, warn and error, such as console.',
    );
  warnAboutUnknownOptions(options);
  // One at a time: Jest's loader fails on concurrent imports that share a module.
  const { readConfig } = await import('./config/load.ts');
  const { Configuration } = await import('./config/configuration.ts');
  // Going through TOML gives the same validation and messages as a configuration file.
  const environment = { POLYLOG_CONFIG_DIR: process.env['POLYLOG_CONFIG_DIR'] };
  const loadOptions = { file: 'options', environment, settings: [], workingDirectory, isEmbedded: true };
  const result = readConfig(stringify(withoutUndefined(config)), loadOptions);
  if (result.config === undefined) throw new PolylogConfigError(result.issues);
  for (const warning of result.config.warnings) {
    process.emitWarning(formatIssue(warning), { code: 'POLYLOG_CONFIG' });
  }
  const configuration = new Configuration({
    loaded: result.config,
    options: loadOptions,
    log,
    apply: async () => {
      throw new Error('an embedded hub cannot reload its configuration');
    },
  });
  const { startBroker } = await import('./broker.ts');
  const broker = await startBroker(result.config.broker, log, {
    alwaysOpen: ['mqtt'],
    configOrigin: { kind: 'embedded' },
    keepsReserveFile: true,
    mqttHooks,
    startAdmin: async (target, listeners) => {
      const { startAdmin } = await import('./admin/start-admin.ts');
      return startAdmin({
        target,
        listeners,
        log,
        version: packageVersion(),
        // The application owns the logger, so the admin API cannot change log levels.
        operations: { configuration },
      });
    },
  });
  return createPolylog(broker);
}

const OPTION_NAMES: readonly string[] = [
  'config',
  'workingDirectory',
  'log',
  'mqttHooks',
] satisfies (keyof PolylogOptions)[];
const HOOK_NAMES: readonly string[] = [
  'preConnect',
  'authenticate',
  'authorizePublish',
  'authorizeSubscribe',
  'authorizeForward',
  'published',
] satisfies (keyof Hooks)[];

/** Uses process warnings because the default logger discards everything. */
function warnAboutUnknownOptions(options: PolylogOptions): void {
  const warn = (message: string) => process.emitWarning(message, { code: 'POLYLOG_UNKNOWN_OPTION' });
  for (const name of Object.keys(options)) {
    if (OPTION_NAMES.includes(name)) continue;
    warn(
      `startPolylog() ignores the unknown option "${name}". The options are ${OPTION_NAMES.join(', ')}; ` +
        'settings belong under "config", as in { config: { server: { data_dir: "data" } } }.',
    );
  }
  for (const [name, value] of Object.entries(options.mqttHooks ?? {})) {
    if (typeof value !== 'function' || HOOK_NAMES.includes(name)) continue;
    warn(`startPolylog() ignores the unknown MQTT hook "${name}". The hooks are ${HOOK_NAMES.join(', ')}.`);
  }
}

async function createPolylog(broker: Broker): Promise<Polylog> {
  const { messaging } = broker;
  if (messaging === undefined) throw new Error('the MQTT front end is not open');
  const { createClient } = await import('./embedded/client.ts');
  const client = createClient(broker.hub, messaging);
  void broker.halted.then(() => client.close());
  const close = (): Promise<void> => {
    client.close();
    return broker.stop();
  };
  const polylog: Polylog = {
    ...client,
    listeners: () => broker.listeners(),
    address: (listener) => {
      const view = broker.listeners().find(({ name }) => name === listener);
      if (view === undefined) throw new RangeError(`listener "${listener}" does not exist`);
      return view.host.includes(':') ? `[${view.host}]:${view.port}` : `${view.host}:${view.port}`;
    },
    ready: () => broker.ready(),
    close,
    [Symbol.asyncDispose]: close,
  };
  return withPort(polylog, { hub: broker.hub, messaging });
}

/** TOML cannot represent `undefined`. */
function withoutUndefined(config: PolylogConfig): PolylogConfig {
  return JSON.parse(JSON.stringify(config)) as PolylogConfig;
}

const SILENT_LOGGER: Logger = { debug() {}, info() {}, warn() {}, error() {} };
