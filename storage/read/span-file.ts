// Describes a segment's file to a worker thread, and reads it there with blocking calls. The thread also decompresses.
import { readSync } from 'node:fs';
import type { FileSpan } from '../base/log-types.ts';
import { CompressedFile } from '../compressed/compressed-file.ts';
import { BlockTable } from '../compressed/compressed-format.ts';
import { decompressSync } from '../compressed/zstd.ts';
import type { OpenFile } from '../files/file-system.ts';

type SpanFileSource = Pick<FileSpan, 'descriptor' | 'blocks'>;

/** Returns the number of bytes read, which is short before a damaged block. @throws file system errors */
export type SpanFile = (into: Buffer, at: number, length: number, position: number) => number;

/** Returns undefined if a thread cannot read the file. */
export async function spanSourceOf(file: OpenFile): Promise<SpanFileSource | undefined> {
  const { descriptor } = file instanceof CompressedFile ? file.stored : file;
  if (descriptor === undefined) return undefined;
  if (!(file instanceof CompressedFile)) return { descriptor };
  const { blockBytes, byteSize } = file.header;
  const table = await file.table();
  return table && { descriptor, blocks: { blockBytes, byteSize, table: table.bytes } };
}

export function openSpanFile({ descriptor, blocks }: SpanFileSource): SpanFile {
  if (blocks === undefined)
    return (into, at, length, position) => readSync(descriptor, into, at, length, position);
  const { buffer, byteOffset, byteLength } = blocks.table;
  const table = new BlockTable(blocks, Buffer.from(buffer, byteOffset, byteLength));
  // Each read starts at the batch that the previous one left incomplete, so blocks are needed again.
  const decompressed = new Map<number, Buffer>();
  return (into, at, length, position) => {
    const first = Math.floor(position / blocks.blockBytes);
    for (const block of decompressed.keys()) if (block < first) decompressed.delete(block);
    let count = 0;
    for (let block = first; count < length; block++) {
      const content = decompressed.get(block) ?? readBlock(descriptor, table, block);
      if (content === undefined) break;
      decompressed.set(block, content);
      const start = position + count - block * blocks.blockBytes;
      count += content.copy(into, at + count, start, Math.min(content.length, start + length - count));
    }
    return count;
  };
}

function readBlock(descriptor: number, table: BlockTable, block: number): Buffer | undefined {
  const start = table.startOf(block);
  const frame = Buffer.allocUnsafe(table.startOf(block + 1) - start);
  const isIntact =
    readSync(descriptor, frame, 0, frame.length, start) === frame.length && table.matches(block, frame);
  return isIntact ? decompressSync(frame, table.contentBytes(block)) : undefined;
}
