// Runs a script in another process, from the repository root, so that it can import from dist/.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, inject } from 'vitest';

/** Returns the trimmed output. With `fileBlocksMax` (`ulimit -f`), writes beyond that file size fail part-way. */
export async function runNode(
  script: string,
  argument: string,
  { fileBlocksMax }: { fileBlocksMax?: number } = {},
): Promise<string> {
  expect(inject('buildError')).toBe('');
  const limit = fileBlocksMax === undefined ? '' : `ulimit -f ${fileBlocksMax} && `;
  const { stdout } = await promisify(execFile)(
    '/bin/sh',
    ['-c', `${limit}exec "$@"`, 'sh', process.execPath, '--input-type=module', '-e', script, argument],
    { cwd: join(import.meta.dirname, '../..') },
  );
  return stdout.trim();
}

/**
 * Runs a script that measures its own heap, and returns its output. In a test worker, the garbage of earlier files would
 * change the heap between two measurements. So would concurrent compilation and the flushing of bytecode.
 */
export async function measureHeap(script: string, ...args: string[]): Promise<string> {
  const flags = ['--expose-gc', '--single-threaded', '--no-flush-bytecode'];
  return (await promisify(execFile)(process.execPath, [...flags, script, ...args])).stdout;
}
