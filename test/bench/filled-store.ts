import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { PartitionLog } from '../../storage/index.ts';

export const RECORD_BYTES = 1024;
const GIB = 1024 ** 3;

export async function fill(
  log: PartitionLog,
  { gib, batchRecords }: { readonly gib: number; readonly batchRecords: number },
  report: (text: string) => void = console.log,
): Promise<void> {
  if (log.byteSize >= gib * GIB * 0.99) return;
  const source = Buffer.alloc(RECORD_BYTES);
  for (let at = 0; at < source.length; at++) source[at] = (at * 31) & 255;
  const started = performance.now();
  let timestampMs = 1_764_000_000_000;
  while (log.byteSize < gib * GIB) {
    let last: Promise<unknown> | undefined;
    for (let bytes = 0; bytes < 16 * 1024 * 1024; bytes += batchRecords * RECORD_BYTES) {
      last = log.append({ byteLengthHint: batchRecords * (RECORD_BYTES + 64) }, (writer) => {
        const at = writer.stage(source);
        for (let record = 0; record < batchRecords; record++) {
          writer.startRecord(timestampMs++, writer.staged, -1, -1, 0);
          writer.endRecord(writer.staged, at, at + RECORD_BYTES, null);
        }
      }).flushed;
    }
    const error = await last;
    if (error !== undefined) throw error;
  }
  const seconds = (performance.now() - started) / 1000;
  report(`filled with ${(log.byteSize / GIB).toFixed(2)} GiB in ${seconds.toFixed(1)} s`);
}

export function logFilesIn(directory: string, partition: number): string[] {
  const folder = join(directory, 'data/topics/bench', String(partition));
  return readdirSync(folder)
    .filter((name) => name.endsWith('.log'))
    .sort()
    .map((name) => join(folder, name));
}
