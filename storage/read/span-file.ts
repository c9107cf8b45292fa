// Describes a segment's file to a worker thread, and reads it there with blocking calls. The thread also decompresses.
import { readSync } from 'node:fs';
import type { FileSpan } from '../base/log-types.ts';
import { CompressedFile } from '../compressed/compressed-file.ts';
import { BlockTable } from '../compressed/compressed-format.ts';
import { freeBuffer } from '../compressed/free-buffer.ts';
import { decompressSync } from '../compressed/zstd.ts';
import type { OpenFile } from '../files/file-system.ts';

type SpanFileSource = Pick<FileSpan, 'descriptor' | 'blocks'>;

/** Returns the number of bytes read, which is short before a damaged block. @throws file system errors */
export type SpanFile = (into: Buffer, at: number, length: number, position: number) => number;

/** The blocks that this thread decompressed last. The next read starts in them, at the batch that was left incomplete. */
let lastRun: { readonly key: string; readonly position: number; readonly content: Buffer } | undefined;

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
  const { buffer, byteOffset, byteLength } = blocks.table;
  const table = new BlockTable(blocks, Buffer.from(buffer, byteOffset, byteLength));
  return (into, at, length, position) => {
    const end = Math.min(position + length, blocks.byteSize);
    let next = position;
    while (next < end) {
      if (
        lastRun?.key !== blocks.key ||
        next < lastRun.position ||
        next >= lastRun.position + lastRun.content.length
      ) {
        const first = Math.floor(next / blocks.blockBytes);
        const content = readRun(
          descriptor,
          table,
          first,
          table.runEnd(first, Math.ceil(end / blocks.blockBytes)),
        );
        if (content === undefined) break;
        if (lastRun !== undefined) freeBuffer(lastRun.content);
        lastRun = { key: blocks.key, position: first * blocks.blockBytes, content };
      }
      next += lastRun.content.copy(
        into,
        at + next - position,
        next - lastRun.position,
        end - lastRun.position,
      );
    }
    return next - position;
  };
}

/** Returns the content of the intact blocks from `first` on, if there are any. */
function readRun(descriptor: number, table: BlockTable, first: number, runEnd: number): Buffer | undefined {
  const frames = Buffer.allocUnsafeSlow(table.frameBytes(first, runEnd));
  const count = readSync(descriptor, frames, 0, frames.length, table.startOf(first));
  const end = table.intactEnd(first, runEnd, frames.subarray(0, count));
  if (end === first) return undefined;
  const content = decompressSync(
    frames.subarray(0, table.frameBytes(first, end)),
    table.contentBytes(first, end),
  );
  freeBuffer(frames);
  return content;
}
