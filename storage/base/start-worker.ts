// Starts a worker thread from the bundled command, the compiled library or the TypeScript source.
import { createRequire } from 'node:module';
import path from 'node:path';
import { Worker, type WorkerOptions } from 'node:worker_threads';

/**
 * @param entry the path of a `*.worker.ts` file from the repository's root, without `.ts`. The build bundles each such
 * file next to the command, so their base names must differ.
 */
export function startWorker(entry: `${string}.worker`, options: WorkerOptions = {}): Worker {
  // A host application's flags, such as `--import` and `--input-type`, are not meant for these threads.
  const settings = { execArgv: [], ...options };
  const dirname = import.meta.dirname;
  const url = import.meta.url;
  // In a bundle, the build replaces the URL with a plain path (esbuild.config.mjs).
  if (path.isAbsolute(url)) return new Worker(path.join(dirname, `${path.basename(entry)}.cjs`), settings);
  const file = path.join(dirname, '../..', entry);
  if (url.endsWith('.js')) return new Worker(`${file}.js`, settings);
  // Node 20 does not run TypeScript, and a thread does not inherit its parent's loader.
  const loader = JSON.stringify(createRequire(url).resolve('tsx/cjs/api'));
  const script = `require(${loader}).register(); require(${JSON.stringify(`${file}.ts`)});`;
  return new Worker(script, { ...settings, eval: true });
}
