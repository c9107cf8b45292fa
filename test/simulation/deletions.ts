// Reports the intact batches that a process removes from its segment files.

import type { FileSystem } from '../../storage/files/file-system.ts';
import { batchByteLengthAt, verifyBatch, viewOf } from '../../storage/format/frame.ts';
import {
  BlockTable,
  blockCount,
  decodeHeader,
  HEADER_BYTES,
  tableBytes,
  tablePositions,
} from '../../storage/zstd-files/compressed-format.ts';
import { decompressSync } from '../../storage/zstd-files/zstd.ts';
import type { FaultyFileSystem } from '../helpers/faulty-file-system.ts';

export type DeletionObserver = (path: string, batches: readonly Buffer[]) => void;

/** Segments, and the files that keep what was cut from them. */
const RECORD_FILE = /\.(?:log|cut)$/;

/** Wraps a process's view of the disk. `observe` is called after each unlink, truncation and replacing rename. */
export function observeDeletions(
  files: FaultyFileSystem,
  fileSystem: FileSystem,
  observe: DeletionObserver,
): FileSystem {
  async function watch(path: string, position: number, remove: () => Promise<void>): Promise<void> {
    const bytes = RECORD_FILE.test(path) && files.has(path) ? contentOf(files.bytesOf(path)) : undefined;
    await remove();
    if (bytes !== undefined) observe(path, intactBatches(bytes.subarray(position)));
  }
  return {
    ...fileSystem,
    unlink: (path) => watch(path, 0, () => fileSystem.unlink(path)),
    rename: (from, to) => watch(to, 0, () => fileSystem.rename(from, to)),
    async open(path, ...options) {
      const file = await fileSystem.open(path, ...options);
      return { ...file, truncate: (size) => watch(path, size, () => file.truncate(size)) };
    },
  };
}

/** The frames in a file of either form. A damaged block reads as zeros. */
export function contentOf(bytes: Buffer): Buffer {
  const header =
    decodeHeader(bytes.subarray(8, 8 + HEADER_BYTES), '') ?? decodeHeader(bytes.subarray(-HEADER_BYTES), '');
  if (header === undefined) return bytes;
  const tables = tablePositions(header).map((at) =>
    BlockTable.decode(header, bytes.subarray(at, at + tableBytes(header))),
  );
  const table = tables[0] ?? tables[1];
  const content = Buffer.alloc(header.byteSize);
  for (let block = 0; table !== undefined && block < blockCount(header); block++) {
    const frame = bytes.subarray(table.startOf(block), table.startOf(block + 1));
    if (table.matches(block, frame))
      decompressSync(frame, table.contentBytes(block))?.copy(content, block * header.blockBytes);
  }
  return content;
}

/** Includes those behind damage. */
function intactBatches(bytes: Buffer): Buffer[] {
  const view = viewOf(bytes);
  const batches: Buffer[] = [];
  for (let at = 0; at < bytes.length;) {
    const isIntact = verifyBatch(bytes, view, at, bytes.length) === 'good';
    const length = isIntact ? batchByteLengthAt(view, at) : 1;
    if (isIntact) batches.push(bytes.subarray(at, at + length));
    at += length;
  }
  return batches;
}
