// `import { startPolylog } from 'polylog'`: a hub in the application's own process, with the configuration that the file
// would have, as an object.
import { stringify } from 'smol-toml';
import type * as z from 'zod';
import type { Hooks } from '../protocols/mqtt/hooks.ts';
import type { Hub, ListenerView, Log, MessagingDirectory } from '../protocols/port/index.ts';
import { packageVersion } from './cli/package-files.ts';
import type { configSchema } from './config/schema.ts';
import { type ConfigIssue, formatIssue } from './config/sources.ts';
import type { PolylogClient } from './embedded/types.ts';
import type { Broker } from './lifecycle/running-broker.ts';

export type {
  HookClient,
  HookConnect,
  HookPublish,
  Hooks as MqttHooks,
  Identity as HookIdentity,
} from '../protocols/mqtt/hooks.ts';
export type { Hub, ListenerView, Log, MessagingDirectory, ReceivedMessage } from '../protocols/port/index.ts';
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

/** Sections and keys of `polylog.toml` (config/README.md): `{ server: { data_dir: 'data' }, listener: [{ … }] }`. */
export type PolylogConfig = z.input<typeof configSchema>;

export interface PolylogOptions {
  readonly config?: PolylogConfig;
  /** What relative paths start from; the process's working directory if absent. */
  readonly workingDirectory?: string;
  /** Where events go; nowhere if absent. */
  readonly log?: Log;
  /** Authenticate and authorize clients of the MQTT listeners. They do not apply to Kafka, HTTP or in-process calls. */
  readonly mqttHooks?: Hooks;
}

export interface Polylog extends PolylogClient {
  readonly hub: Hub;
  /** Clients, sessions, retained messages and publishing, whether or not a listener speaks MQTT. */
  readonly messaging: MessagingDirectory;
  /** In the order of the configuration, with the ports that were really taken. */
  listeners(): readonly ListenerView[];
  /** `host:port` of a listener. Throws when there is none of that name. */
  address(listener: string): string;
  /** Why it does not serve everything, a phrase each; empty when it does. */
  ready(): readonly string[];
  /** Clients are told goodbye, and all is on disk when it resolves: in less than 5 s. */
  close(): Promise<void>;
}

/** What is wrong with the configuration, a line each. */
export class PolylogConfigError extends Error {
  readonly code = 'config';
  readonly issues: readonly ConfigIssue[];

  constructor(issues: readonly ConfigIssue[]) {
    super(issues.map(({ key, message }) => `${key}: ${message}`).join('\n'));
    this.name = 'PolylogConfigError';
    this.issues = issues;
  }
}

/**
 * Resolves when its listeners are bound and its logs recovered. Without a listener in the configuration it opens no port.
 * @throws PolylogConfigError, or what says why it cannot start: another process has the data, a port is taken
 */
export async function startPolylog(options: PolylogOptions = {}): Promise<Polylog> {
  const { config = {}, workingDirectory = process.cwd(), log = SILENT, mqttHooks = {} } = options;
  warnAboutUnknownOptions(options);
  const [{ readConfig }, { Configuration }] = await Promise.all([
    import('./config/load.ts'),
    import('./config/configuration.ts'),
  ]);
  // The same way as a file's, so that the same is refused, in the same words.
  const loading = { file: 'options', environment: {}, settings: [], workingDirectory, isEmbedded: true };
  const read = readConfig(stringify(withoutUndefined(config)), loading);
  if (read.config === undefined) throw new PolylogConfigError(read.issues);
  for (const warning of read.config.warnings) {
    process.emitWarning(formatIssue(warning), { code: 'POLYLOG_CONFIG' });
  }
  const configuration = new Configuration({
    loaded: read.config,
    options: loading,
    log,
    apply: async () => {
      throw new Error('the options of a hub are those that it was started with');
    },
  });
  const { startBroker } = await import('./broker.ts');
  const broker = await startBroker(read.config.broker, log, {
    unheard: ['mqtt'],
    mqttHooks,
    startAdmin: async (target, listeners) => {
      const { startAdmin } = await import('./admin/start-admin.ts');
      return startAdmin({
        target,
        listeners,
        log,
        version: packageVersion(),
        // The log is the application's, and so are its levels.
        operations: { configuration },
      });
    },
  });
  return polylogOf(broker);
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

async function polylogOf(broker: Broker): Promise<Polylog> {
  const { messaging } = broker;
  if (messaging === undefined) throw new Error('the MQTT front end is not open');
  const { createClient } = await import('./embedded/client.ts');
  const client = createClient(broker.hub, messaging);
  return {
    ...client,
    hub: broker.hub,
    messaging,
    listeners: () => broker.listeners(),
    address: (listener) => {
      const view = broker.listeners().find(({ name }) => name === listener);
      if (view === undefined) throw new RangeError(`there is no listener "${listener}"`);
      return view.host.includes(':') ? `[${view.host}]:${view.port}` : `${view.host}:${view.port}`;
    },
    ready: () => broker.ready(),
    close: () => {
      client.close();
      return broker.stop();
    },
  };
}

/** TOML has no such thing; to JavaScript an absent key and an undefined one are alike. */
function withoutUndefined(config: PolylogConfig): PolylogConfig {
  // What comes of JSON is what went into it.
  return JSON.parse(JSON.stringify(config)) as PolylogConfig;
}

const SILENT: Log = { debug() {}, info() {}, warn() {}, error() {} };
