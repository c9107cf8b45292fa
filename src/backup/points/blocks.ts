// Blocks, the units of compression. A pack's data section is a sequence of them.
import { compress, decompress } from '../../../storage/backup/index.ts';
import { BackupError } from '../format.ts';

const HEADER_BYTES = 16;

export interface Block {
  readonly runId: number;
  /** Where the content belongs in the run. */
  readonly position: number;
  /** The block with its header. */
  readonly bytes: Buffer;
}

export async function encodeBlock(runId: number, position: number, content: Buffer): Promise<Buffer> {
  const frame = await compress(content);
  const header = Buffer.alloc(HEADER_BYTES);
  for (const [index, value] of [runId, position, content.length, frame.length].entries())
    header.writeUInt32BE(value, 4 * index);
  return Buffer.concat([header, frame]);
}

/** @throws BackupError */
export function* splitBlocks(section: Buffer): Generator<Block> {
  for (let at = 0; at < section.length; ) {
    const hasHeader = at + HEADER_BYTES <= section.length;
    const end = at + HEADER_BYTES + (hasHeader ? section.readUInt32BE(at + 12) : 0);
    if (end > section.length) throw new BackupError('damaged', 'a block is incomplete');
    const bytes = section.subarray(at, end);
    yield { runId: bytes.readUInt32BE(0), position: bytes.readUInt32BE(4), bytes };
    at = end;
  }
}

/** Returns a copy of the block that belongs at `position` of another run. */
export function moveBlock({ bytes }: Block, runId: number, position: number): Buffer {
  const moved = Buffer.from(bytes);
  moved.writeUInt32BE(runId, 0);
  moved.writeUInt32BE(position, 4);
  return moved;
}

/** @throws BackupError */
export async function contentOf({ bytes }: Block): Promise<Buffer> {
  const content = await decompress(bytes.subarray(HEADER_BYTES), bytes.readUInt32BE(8));
  if (content === undefined) throw new BackupError('damaged', 'a block cannot be decompressed');
  return content;
}
