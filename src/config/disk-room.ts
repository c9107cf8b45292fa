// Measures the room for logs without opening the store.
import { readdir, stat, statfs } from 'node:fs/promises';
import path from 'node:path';

/** Uses the nearest existing ancestor if the directory does not exist yet. */
export async function freeBytes(directory: string): Promise<number | undefined> {
  for (let ancestor = directory; ; ancestor = path.dirname(ancestor)) {
    try {
      // The same rule as the store's `blocksToBytes`; importing the store would load its native modules.
      const status: { bavail: number; bsize: number; frsize?: number } = await statfs(ancestor);
      return status.bavail * (status.frsize || status.bsize);
    } catch {
      if (path.dirname(ancestor) === ancestor) return undefined;
    }
  }
}

/** The size of the segments in a data directory or volume. Unreadable files count as empty. */
export async function storedLogBytes(directory: string): Promise<number> {
  const root = path.join(directory, 'topics');
  let bytes = 0;
  for (const name of await readdir(root, { recursive: true }).catch(() => []))
    if (name.endsWith('.log')) bytes += (await stat(path.join(root, name)).catch(() => undefined))?.size ?? 0;
  return bytes;
}
