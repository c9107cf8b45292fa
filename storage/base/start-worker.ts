// Starts a worker thread or process from the bundled command, the compiled library or the TypeScript source.
import { type SpawnOptions, spawn } from 'node:child_process';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { Worker, type WorkerOptions } from 'node:worker_threads';
import { hasNetworkMount, RelayedProcess, type WorkerProcess } from './relayed-process.ts';

/**
 * @param entry the path of a `*.worker.ts` file from the repository's root, without `.ts`. The build bundles each such
 * file next to the command, so their base names must differ.
 */
export function startWorker(entry: `${string}.worker`, options: WorkerOptions = {}): Worker {
  // A host application's flags, such as `--import` and `--input-type`, are not meant for these threads.
  return new Worker(locate(entry), { execArgv: [], ...options });
}

/**
 * Like {@link startWorker}, for work that may exhaust its heap, which in a thread can abort the whole process. Messages
 * are structured clones. The caller must read `stderr`.
 */
export function startWorkerProcess(entry: `${string}.worker`, nodeFlags: readonly string[]): WorkerProcess {
  const argv = [...nodeFlags, locate(entry)];
  const options: SpawnOptions = {
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    serialization: 'advanced',
    env: { ...process.env, NODE_OPTIONS: '', ELECTRON_RUN_AS_NODE: '1' },
    windowsHide: true,
  };
  if (!hasNetworkMount()) return spawn(process.execPath, argv, options);
  const workerData = [process.execPath, argv, options];
  return new RelayedProcess(() => startWorker('storage/base/relay.worker', { workerData }));
}

function locate(entry: string): string {
  const url = import.meta.url;
  // Jest 29 does not set `import.meta.dirname`.
  const dirname = import.meta.dirname ?? path.dirname(fileURLToPath(url));
  // In a bundle, the build replaces the URL with a plain path (esbuild.config.mjs).
  if (path.isAbsolute(url)) return path.join(dirname, `${path.basename(entry)}.cjs`);
  return path.join(dirname, '../..', entry + path.extname(url));
}
