import { type CopySyncOptions, cpSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Copies the directory of a hub that runs in this process, as kill -9 would leave it, but without temporary files.
 * LevelDB's compaction and the thread pool keep running, so a copy shows one instant only if no file changed meanwhile.
 * The changes end, because the hub's thread is blocked.
 * @param target must be absent or empty
 */
export function copyCrashImage(source: string, target: string, options: CopySyncOptions = {}): void {
  for (;;) {
    const before = fingerprintOf(source);
    try {
      cpSync(source, target, {
        ...options,
        recursive: true,
        filter: (from, to) => !from.endsWith('.new') && (options.filter?.(from, to) ?? true),
      });
      if (fingerprintOf(source) === before) return;
    } catch (error) {
      if (fingerprintOf(source) === before) throw error;
    }
    rmSync(target, { recursive: true, force: true });
  }
}

/** Includes the modification times, because a write to a preallocated file keeps its size. */
function fingerprintOf(path: string): string {
  try {
    const stats = statSync(path);
    if (!stats.isDirectory()) return `${path} ${stats.size} ${stats.mtimeMs}`;
    return [path, ...readdirSync(path).map((name) => fingerprintOf(join(path, name)))].join();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    return `${path} removed`;
  }
}
