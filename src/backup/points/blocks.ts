// Blocks, the units of compression. A pack's data section is a sequence of them.
import { compress, decompress, intactBatches } from '../../../storage/backup/index.ts';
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
  for (let at = 0; at < section.length;) {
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
export async function contentOf({ bytes }: Block, bytesMax = Number.POSITIVE_INFINITY): Promise<Buffer> {
  const length = bytes.readUInt32BE(8);
  const content = length > bytesMax ? undefined : await decompress(bytes.subarray(HEADER_BYTES), length);
  if (content === undefined) throw new BackupError('damaged', 'a block cannot be decompressed');
  return content;
}

/** Divides a section into two of about equal size. Undefined if it is a single batch. */
export async function halveSection(section: Buffer): Promise<Buffer[] | undefined> {
  const blocks = [...splitBlocks(section)];
  if (blocks.length > 1) {
    const middle = middleOf(blocks, section.length);
    return [section.subarray(0, middle), section.subarray(middle)];
  }
  const { runId, position } = blocks[0]!;
  const content = await contentOf(blocks[0]!);
  const middle = middleOf([...intactBatches(content)], content.length);
  if (middle === 0) return undefined;
  return [
    await encodeBlock(runId, position, content.subarray(0, middle)),
    await encodeBlock(runId, position + middle, content.subarray(middle)),
  ];
}

function middleOf(parts: readonly { readonly bytes: Buffer }[], byteSize: number): number {
  return parts.slice(0, -1).reduce((at, { bytes }) => (at < byteSize / 2 ? at + bytes.length : at), 0);
}
