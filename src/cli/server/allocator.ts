// Tunes glibc's allocator. It reads its settings only when a process starts, so the process replaces itself.
// The process keeps its ID and standard streams.
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { availableParallelism } from 'node:os';
import { setImmediate } from 'node:timers/promises';
import type { BrokerConfig } from '../../config/broker-config.ts';
import { expandHome } from '../../config/data-directory.ts';
import { automaticIoThreads } from '../../config/io-threads.ts';

/**
 * By default, glibc raises its mmap threshold as large buffers come and go, and then keeps their peak, which is about
 * 50 MiB more after bulk loads. Setting the initial threshold turns that adjustment off.
 */
const FIXED_THRESHOLD = { MALLOC_MMAP_THRESHOLD_: String(128 * 1024) };
/**
 * By default, each thread has its own arena. Those of V8's background threads keep 20 to 35 MiB of freed memory, which
 * varies between runs and lowers the measured limit of TLS connections. In a single arena, the connections reuse it.
 */
const SINGLE_ARENA = { MALLOC_ARENA_MAX: '1' };
/** Several busy I/O threads would contend for the lock of a single arena. */
const SINGLE_ARENA_IO_THREADS_MAX = 1;
/** glibc removes its own variables from a program with capabilities, which must not restart again. */
const RESTARTED = '_POLYLOG_RESTARTED';
const PROBE_TIMEOUT_MS = 10_000;
/** Paths that can name a descriptor, which the new process would not have. */
const DESCRIPTOR_PATH = /\/(dev\/(fd\/|stdin)|proc\/[^/]+\/fd\/)/;
/** Node's options that name a file of settings, as `--option=FILE` or `--option FILE`. */
const FILE_OPTION = /^--(?:env[-_]file(?:[-_]if[-_]exists)?|[\w-]*config(?:[-_]file)?)(?:=(.*))?$/s;

type Process = Pick<NodeJS.Process, 'platform' | 'env' | 'execPath' | 'execArgv' | 'argv' | 'send'> & {
  readonly permission?: unknown;
  execve?(file: string, args: readonly string[], environment: NodeJS.ProcessEnv): void;
};

type Variables = Readonly<Record<string, string>>;

/** The environment variables that tune the allocator for this hub. */
export function allocatorVariables(
  { listeners, ioThreads = 'auto' }: Pick<BrokerConfig, 'listeners' | 'ioThreads'>,
  memoryBytes: number,
  isMemorySmall: boolean,
): Variables {
  const hasTlsDevices = listeners.some(({ protocol, tls }) => protocol === 'mqtt' && tls !== undefined);
  const threadCount = ioThreads === 'auto' ? automaticIoThreads(memoryBytes) : ioThreads;
  return {
    ...(isMemorySmall && FIXED_THRESHOLD),
    ...(hasTlsDevices && threadCount <= SINGLE_ARENA_IO_THREADS_MAX && SINGLE_ARENA),
  };
}

/** False if a launcher script has loaded the command. A restart would run that script again, with the arguments that it has set. */
export function isEntryPoint(): boolean {
  return createRequire(import.meta.url).main?.path === import.meta.dirname;
}

/** Call before the hub opens anything. Returns only if the process stays. An explicit variable takes precedence. */
export async function restartWith(
  variables: Variables,
  configFile: string | undefined,
  self: Process = process,
  cores = availableParallelism(),
): Promise<void> {
  const { env } = self;
  if (self.platform !== 'linux') return;
  if (RESTARTED in env || Object.keys(variables).every((name) => name in env)) return;
  // The manual names an explicit threshold as the way to avoid any restart.
  if ('MALLOC_MMAP_THRESHOLD_' in env) return;
  // A supervisor's IPC channel or a debugger's socket would be closed, and Node's permission model can forbid the call.
  if (self.send !== undefined || self.permission !== undefined) return;
  if ([...self.execArgv, env['NODE_OPTIONS']].join(' ').includes('--inspect')) return;
  if (!canReadInputsAgain(configFile, self) || !canRunNode(self.execPath)) return;
  const poolOptions = 'MALLOC_ARENA_MAX' in variables ? v8PoolOptions(self, cores) : [];
  const args = [self.execPath, ...poolOptions, ...self.execArgv, ...self.argv.slice(1)];
  // The new process would not know of a signal that this one has caught. The event loop polls between two immediates.
  await setImmediate();
  await setImmediate();
  self.execve!(self.execPath, args, { ...variables, ...env, [RESTARTED]: '1' });
}

/**
 * Node starts four threads for V8, whatever the number of cores. While they mark a fleet's heap, they take the main thread's
 * core. On two cores, two threads halve the longest wait. With only one, a busy main thread does most of the marking itself.
 */
function v8PoolOptions({ execArgv, env }: Process, cores: number): string[] {
  const isExplicit = /v8[-_]pool[-_]size/.test([...execArgv, env['NODE_OPTIONS']].join(' '));
  return cores <= 2 && !isExplicit ? [`--v8-pool-size=${cores}`] : [];
}

/**
 * A failed `execve` ends the process. AppArmor or SELinux can deny it, and if Node was started through a dynamic loader,
 * `execPath` names that loader.
 */
function canRunNode(execPath: string): boolean {
  const { stdout } = spawnSync(execPath, ['--version'], { encoding: 'utf8', timeout: PROBE_TIMEOUT_MS });
  return stdout?.trim() === process.version;
}

function filesOfNode(execArgv: readonly string[]): string[] {
  return execArgv.flatMap((argument, index) => {
    const match = FILE_OPTION.exec(argument);
    return (match && (match[1] ?? execArgv[index + 1])) ?? [];
  });
}

/** False if the configuration, a secret or a key may come from a pipe or an inherited descriptor. */
function canReadInputsAgain(configFile: string | undefined, { env, execArgv, argv }: Process): boolean {
  const names = Object.keys(env).filter((name) => name.startsWith('POLYLOG_'));
  const files = [
    configFile,
    ...names.filter((name) => name.endsWith('_FILE')).map((name) => env[name]),
    ...filesOfNode(execArgv).filter(existsSync),
  ];
  const texts = [configFile, ...execArgv, ...argv, ...names.map((name) => env[name])];
  if (DESCRIPTOR_PATH.test(texts.join(' '))) return false;
  try {
    if (files.some((file) => file && !statSync(expandHome(file)).isFile())) return false;
    const config = configFile ? readFileSync(expandHome(configFile), 'utf8') : '';
    const referenced = Array.from(config.matchAll(/\$\{(\w+)/g), (match) => env[match[1]!]);
    return !DESCRIPTOR_PATH.test([config, ...referenced].join(' '));
  } catch {
    return false;
  }
}
