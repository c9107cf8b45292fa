// Makes glibc return large buffers to the kernel when they are freed. By default it raises its mmap threshold as such
// buffers come and go, and then keeps their peak, which is about 50 MiB more after bulk loads.
//
// glibc reads the setting only when a process starts, so the process replaces itself. It keeps its ID and standard streams.
import { existsSync, readFileSync, statSync } from 'node:fs';
import { expandHome } from '../../config/data-directory.ts';

const VARIABLE = 'MALLOC_MMAP_THRESHOLD_';
/** glibc removes its own variable from a program with capabilities, which must not restart again. */
const RESTARTED = '_POLYLOG_RESTARTED';
/** The initial threshold. Setting it turns the adjustment off. */
const THRESHOLD_BYTES = 128 * 1024;
/** Paths that can name a descriptor, which the new process would not have. */
const DESCRIPTOR_PATH = /\/(dev\/(fd\/|stdin)|proc\/[^/]+\/fd\/)/;
/** Node's options that name a file of settings, as `--option=FILE` or `--option FILE`. */
const FILE_OPTION = /^--(?:env[-_]file(?:[-_]if[-_]exists)?|[\w-]*config(?:[-_]file)?)(?:=(.*))?$/s;

type Process = Pick<NodeJS.Process, 'platform' | 'env' | 'execPath' | 'execArgv' | 'argv' | 'send'> & {
  readonly permission?: unknown;
  /** Since Node 22.15. */
  execve?(file: string, args: readonly string[], environment: NodeJS.ProcessEnv): void;
};

/** Call before the hub opens anything. Returns only if the process stays. An explicit threshold takes precedence. */
export function restartWithFixedMmapThreshold(configFile: string | undefined, self: Process = process): void {
  if (self.platform !== 'linux' || self.execve === undefined) return;
  if (VARIABLE in self.env || RESTARTED in self.env) return;
  // A supervisor's IPC channel would be closed, and Node's permission model can forbid the call.
  if (self.send !== undefined || self.permission !== undefined) return;
  if (!canReadInputsAgain(configFile, self)) return;
  const args = [self.execPath, ...self.execArgv, ...self.argv.slice(1)];
  self.execve(self.execPath, args, { ...self.env, [VARIABLE]: String(THRESHOLD_BYTES), [RESTARTED]: '1' });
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
    return !configFile || !DESCRIPTOR_PATH.test(readFileSync(expandHome(configFile), 'utf8'));
  } catch {
    return false;
  }
}
