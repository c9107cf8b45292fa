import { type CopySyncOptions, cpSync } from 'node:fs';

/**
 * Copies the directory of a hub that runs in this process, as kill -9 would leave it. Temporary files are left out,
 * because the thread pool may rename one between its listing and its copy, as it does after a log's first append.
 */
export function copyCrashImage(source: string, target: string, options: CopySyncOptions = {}): void {
  cpSync(source, target, {
    ...options,
    recursive: true,
    filter: (from, to) => !from.endsWith('.new') && (options.filter?.(from, to) ?? true),
  });
}
