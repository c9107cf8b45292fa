// Describes a segment's file to a worker thread, and reads it there with blocking calls. The thread also decompresses.
import { readSync } from 'node:fs';
import type { FileSpan } from '../base/log-types.ts';
import type { OpenFile } from '../files/file-system.ts';
import { CompressedFile } from '../zstd-files/compressed-file.ts';
import { DecompressedRuns } from './decompressed-runs.ts';

type SpanFileSource = Pick<FileSpan, 'descriptor' | 'blocks'>;

/** Returns the number of bytes read, which is short before a damaged block. @throws file system errors */
export type SpanFile = (into: Buffer, at: number, length: number, position: number) => number;

const runs = new DecompressedRuns();

/** Returns undefined if a thread cannot read the file. */
export async function spanSourceOf(file: OpenFile): Promise<SpanFileSource | undefined> {
  const { descriptor } = file instanceof CompressedFile ? file.stored : file;
  if (descriptor === undefined) return undefined;
  if (!(file instanceof CompressedFile)) return { descriptor };
  const { blockBytes, byteSize } = file.header;
  const table = await file.table();
  return table && { descriptor, blocks: { key: file.key, blockBytes, byteSize, table: table.bytes } };
}

export function openSpanFile({ descriptor, blocks }: SpanFileSource): SpanFile {
  if (blocks === undefined)
    return (into, at, length, position) => readSync(descriptor, into, at, length, position);
  return (into, at, length, position) =>
    runs.read(descriptor, blocks, into.subarray(at, at + length), position);
}

/** Lets a sequential reader's blocks be decompressed in advance. Await it before each span is read. Never rejects. */
export async function prepareSpan({ descriptor, blocks, position }: FileSpan): Promise<void> {
  if (blocks !== undefined) await runs.advance(descriptor, blocks, position);
}
