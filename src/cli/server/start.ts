// `polylog start`. The broker is imported only after the configuration has been validated.

import type { ProcessControls } from '../../admin/http/process-controls.ts';
import { TRIAL_NOTICE } from '../../backup/outputs.ts';
import { Configuration } from '../../config/configuration.ts';
import { ignoredFleetWarnings } from '../../config/ignored-fleet.ts';
import type { LoadedConfig } from '../../config/load.ts';
import { availableMemory } from '../../config/memory.ts';
import { formatIssue } from '../../config/sources.ts';
import type { Broker, BrokerOptions } from '../../lifecycle/running-broker.ts';
import { logsToJournal, reportAt } from '../../logging/journal.ts';
import { LogWriter } from '../../logging/log-writer.ts';
import { createLogger, type HubLogger } from '../../logging/logger.ts';
import { standardError } from '../../logging/standard-error.ts';
import { logLongTurns } from '../../metrics/main-thread.ts';
import { packageVersion } from '../../package-files.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { allocatorVariables, isEntryPoint, restartWith } from './allocator.ts';
import { banner } from './banner.ts';
import { limitBufferGarbage } from './buffer-garbage.ts';
import { tuneCompilers } from './compilers.ts';
import { configFromOptions, originOf, type StartOptions, toLoadOptions } from './config-option.ts';
import { retainEventLoopClasses } from './hidden-classes.ts';
import { limitOldGenerationGrowth } from './old-generation.ts';
import { exposeCollector, PROCESS_MEMORY } from './process-memory.ts';
import { listenForSignals } from './signals.ts';
import { startupProblem } from './startup-error.ts';
import { createSystemdNotifier } from './systemd.ts';
import { limitYoungGeneration } from './young-generation.ts';

/** With less memory, the process spends CPU time to save it. */
const SMALL_MEMORY_BYTES = 384 * 1024 * 1024;

type Terminal = Pick<CliIo, 'environment' | 'out' | 'err'>;

/** The additions of `--demo`. */
export interface Demo {
  /** Printed with the banner. */
  readonly notice: string;
  /** Resolves with a function that stops the simulation. */
  simulate(broker: Broker, log: HubLogger): Promise<() => void>;
}

export async function start(flags: StartOptions, cli: CliIo, demo?: Demo): Promise<number> {
  const options = toLoadOptions(flags, cli);
  const config = await configFromOptions(options, cli);
  if (!config) return EXIT.failed;
  const { totalBytes } = config.broker.memory ?? availableMemory();
  const isMemorySmall = totalBytes < SMALL_MEMORY_BYTES;
  // The demo has already created its directory.
  if (demo === undefined && isEntryPoint())
    await restartWith(allocatorVariables(config.broker, totalBytes, isMemorySmall), options.file);
  const output = new LogWriter(standardError());
  process.on('exit', () => output.finish());
  const log = createLogger({
    ...config.log,
    output,
    hasPriorities: logsToJournal(cli.environment),
  });
  output.onDropped = (count) => log.error('log-lines-dropped', { count });
  // Other output follows the log's earlier lines, and does not wait for a disk that blocks them.
  const io: Terminal = {
    environment: cli.environment,
    out: (text) => void output.drained().then(() => cli.out(text)),
    err: (text) => output.write(text),
  };
  exitOnUncaughtError(log);
  limitYoungGeneration(totalBytes);
  limitBufferGarbage();
  limitOldGenerationGrowth(totalBytes);
  tuneCompilers(isMemorySmall);
  exposeCollector();
  retainEventLoopClasses();
  for (const warning of [...config.warnings, ...ignoredFleetWarnings(config)])
    log.warn('config-warning', { problem: formatIssue(warning) });
  const signals = listenForSignals({ source: process, exit: (code) => process.exit(code), log });
  const brokerRef: { broker?: Broker } = {};
  const configuration = new Configuration({
    loaded: config,
    options,
    log,
    apply: async (nextConfig, { level }, reloadOptions) => {
      if (brokerRef.broker === undefined) throw new Error('the hub is starting');
      const effects = await brokerRef.broker.reconfigure(nextConfig, reloadOptions);
      log.levels.configure(level);
      return effects;
    },
  });
  process.on('SIGHUP', () => void configuration.reload());
  if (!(await openReloadSocket(configuration, io))) return EXIT.failed;
  const controls = { configuration, levels: log.levels, isDemo: demo !== undefined };
  const systemd = createSystemdNotifier(io.environment, log);
  const broker = await openBroker(config, log, controls, io, {
    onStopProgress: signals.extendDeadline,
    configOrigin: originOf(flags, config.file, cli),
  });
  if (!broker) return EXIT.failed;
  brokerRef.broker = broker;
  const stopSimulation = await demo?.simulate(broker, log);
  announceReady(config, broker, log, io, demo);
  systemd.ready();
  const stopLoggingTurns = logLongTurns(log);
  const cause = await Promise.race([
    signals.first.then((signal) => ({ signal })),
    broker.halted.then((reason) => ({ reason })),
  ]);
  stopLoggingTurns();
  signals.startDeadline();
  log.info('stopping', cause);
  systemd.stopping();
  stopSimulation?.();
  await broker.stop();
  log.close();
  const exitCode = 'signal' in cause && !broker.hasStopFailed ? EXIT.done : EXIT.failed;
  // grpc-js cannot cancel a connection attempt, so one to a silent etcd member would keep the process alive for minutes.
  // A store that has not closed yet may still be flushing, so it keeps its time until the deadline.
  if (config.broker.cluster !== undefined && !broker.hasStopFailed)
    void output.drained().then(() => process.exit(exitCode));
  return exitCode;
}

async function openReloadSocket(configuration: Configuration, io: Terminal): Promise<boolean> {
  const path = io.environment['POLYLOG_RELOAD_SOCKET'];
  if (!path) return true;
  const { serveReloads } = await import('./reload-socket.ts');
  try {
    const server = await serveReloads(path, configuration);
    process.once('exit', () => server.close());
    return true;
  } catch (error) {
    const fix = 'set POLYLOG_RELOAD_SOCKET to an unused path in a writable directory';
    reportAt('error', io, `polylog: cannot start: ${(error as Error).message}; ${fix}\n`);
    return false;
  }
}

async function openBroker(
  config: LoadedConfig,
  log: HubLogger,
  operations: ProcessControls,
  io: Terminal,
  options: Pick<BrokerOptions, 'onStopProgress' | 'configOrigin'>,
): Promise<Broker | undefined> {
  const version = packageVersion();
  const importServer = () => import('../../admin/server.ts');
  try {
    const { startBroker } = await import('../../broker.ts');
    return await startBroker(config.broker, log, {
      hasFetchThreads: true,
      haltsWhenFenced: true,
      keepsReserveFile: true,
      processMemory: PROCESS_MEMORY,
      defaultIoThreads: 'auto',
      imports: config.broker.listeners.some(({ protocol }) => protocol === 'http') ? [importServer] : [],
      ...options,
      startAdmin: async (target, listeners) => {
        const { startAdmin } = await import('../../admin/start-admin.ts');
        return startAdmin({
          target,
          listeners,
          version,
          log,
          operations,
        });
      },
    });
  } catch (error) {
    const problem = startupProblem(error);
    if (!problem.isExpected) log.fatal('start-failed', { error });
    log.close();
    reportAt('error', io, `polylog: ${problem.line}\n`);
    return undefined;
  }
}

/** Prints the banner, or logs a `ready` event if the log format is JSON. */
function announceReady(
  config: LoadedConfig,
  broker: Broker,
  log: HubLogger,
  io: Terminal,
  demo?: Demo,
): void {
  const listeners = broker.listeners();
  const readyAfterMs = performance.now();
  if (config.log.format === 'json') {
    const addresses = listeners.map(({ name, protocol, host, port }) => ({ name, protocol, host, port }));
    log.info('ready', { readyAfterMs: Math.round(readyAfterMs), listeners: addresses });
    if (demo !== undefined) io.out(`${demo.notice}\n`);
    return;
  }
  const { dataDirectory } = config.broker;
  const { recovery } = broker;
  io.out(
    banner({
      version: packageVersion(),
      readyAfterMs,
      configFile: config.file,
      dataDirectory,
      listeners: listeners.map((view) => ({
        ...config.broker.listeners.find(({ name }) => name === view.name),
        ...view,
      })),
      recovery,
      notice: broker.continuousBackup?.status().state === 'trial' ? TRIAL_NOTICE : demo?.notice,
    }),
  );
}

/** An unhandled rejection arrives here too: Node raises it as an uncaught exception. */
function exitOnUncaughtError(log: HubLogger): void {
  process.on('uncaughtException', (error, origin) => {
    log.fatal('crashed', { origin, error });
    process.exit(EXIT.failed);
  });
  // Keep running if the reader of stdout or stderr exits.
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {});
}
