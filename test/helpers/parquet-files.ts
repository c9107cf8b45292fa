// Reads the files of a Parquet sink with hyparquet. test/interop/parquet-sink.ts uses other readers.
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import { parquetReadObjects } from 'hyparquet';

export function parquetRows(bytes: Uint8Array) {
  const compressors = { ZSTD: (input: Uint8Array) => new Uint8Array(zstdDecompressSync(input)) };
  return parquetReadObjects({ file: new Uint8Array(bytes).buffer, compressors, utf8: false });
}

export const filesOf = (directory: string, topic: string): string[] =>
  globSync(`${topic}/*/*.parquet`, { cwd: directory }).sort();

/** Each row also has the `date` of its folder. They are in the order of partitions and offsets, if they have those. */
export async function rowsOf(directory: string, topic: string) {
  const rows = [];
  for (const file of filesOf(directory, topic))
    for (const row of await parquetRows(readFileSync(join(directory, file))))
      rows.push({ ...row, date: /date=([^/]+)/.exec(file)![1] });
  return rows.sort((a, b) => Number(a.partition - b.partition) || Number(a.offset - b.offset));
}
