// Downloaded and compiled programs, shared by all test processes.
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';

export const cacheDirectory = join(import.meta.dirname, '..', '..', 'node_modules', '.cache', 'polylog');

/**
 * Creates `directory` atomically unless it exists. Concurrent callers each fill their own copy, and the first is kept.
 * @param fill writes into an empty directory, and returns the reason if it cannot
 * @returns the reason if the directory is unavailable
 */
export async function ensureCached(
  directory: string,
  fill: (partial: string) => Promise<string | undefined>,
): Promise<string | undefined> {
  if (existsSync(directory)) return undefined;
  mkdirSync(dirname(directory), { recursive: true });
  const partial = mkdtempSync(`${directory}.partial-`);
  try {
    const problem = await fill(partial);
    if (problem === undefined) renameSync(partial, directory);
    return problem;
  } catch (error) {
    if (existsSync(directory)) return undefined;
    throw error;
  } finally {
    rmSync(partial, { recursive: true, force: true });
  }
}
