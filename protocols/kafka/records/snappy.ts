// Snappy, in the two forms that Kafka's clients send: one raw block (librdkafka), or the framing of
// snappy-java, "Xerial" (Java, and most others): a header of 16 bytes, then chunks of
// `length u32 | raw block`. A raw block begins with its uncompressed length as an unsigned varint.

import { freeIfLarge } from '../../../storage/base/free-buffer.ts';
import { runLongJob } from '../../../storage/base/thread-pool.ts';
import { Codec } from './codec.ts';
import {
  checkOutputBytes,
  type DecompressionGate,
  FAST_SYNC_OUTPUT_BYTES_MAX,
} from './decompression-limits.ts';
import { invalidRecord } from './errors.ts';

const SNAPPY = new Codec('snappy', () => import('snappy'));

const XERIAL_MAGIC = Buffer.from([0x82, 0x53, 0x4e, 0x41, 0x50, 0x50, 0x59, 0x00]);
/** Magic, version i32, lowest compatible version i32. */
const XERIAL_HEADER_BYTES = XERIAL_MAGIC.length + 4 + 4;

/** A 3-byte copy yields at most 64 bytes, so a higher declared ratio is invalid. */
const EXPANSION_RATIO_MAX = 64 / 3;
/** Chunks are 32 KiB by default. Many tiny chunks are rejected, because they waste CPU. */
const CHUNK_OUTPUT_BYTES_MIN = 512;
const CHUNKS_ALWAYS_ALLOWED = 256;
/** Without this option, the output stays in external memory until the next event-loop iteration. */
const OPTIONS = { copyOutputData: true } as const;

interface Block {
  readonly start: number;
  readonly end: number;
  readonly outputBytes: number;
}

export function decompressSnappy(
  section: Buffer,
  outputBytesMax: number,
  gate: DecompressionGate,
): Buffer | Promise<Buffer> {
  const blocks = hasXerialHeader(section)
    ? xerialBlocks(section)
    : [readBlockHeader(section, 0, section.length)];
  const outputBytes = blocks.reduce((sum, chunk) => sum + chunk.outputBytes, 0);
  checkOutputBytes(outputBytes, outputBytesMax);
  if (blocks.length > CHUNKS_ALWAYS_ALLOWED + outputBytes / CHUNK_OUTPUT_BYTES_MIN) {
    throw invalidRecord(`Too many snappy chunks: ${blocks.length} for ${outputBytes} bytes`);
  }
  return gate.run(outputBytes, () => decompressBlocks(section, blocks, outputBytes));
}

function decompressBlocks(
  section: Buffer,
  blocks: readonly Block[],
  outputBytes: number,
): Buffer | Promise<Buffer> {
  return SNAPPY.run(({ uncompress, uncompressSync }) => {
    if (outputBytes > FAST_SYNC_OUTPUT_BYTES_MAX) {
      return runLongJob(() =>
        Promise.all(blocks.map((chunk) => uncompress(section.subarray(chunk.start, chunk.end), OPTIONS))),
      ).then((outputs) => concatOutputs(outputs, outputBytes));
    }
    return concatOutputs(
      blocks.map((chunk) => uncompressSync(section.subarray(chunk.start, chunk.end), OPTIONS)),
      outputBytes,
    );
  });
}

function hasXerialHeader(section: Buffer): boolean {
  return section.length >= XERIAL_HEADER_BYTES && section.compare(XERIAL_MAGIC, 0, 8, 0, 8) === 0;
}

function xerialBlocks(section: Buffer): Block[] {
  const blocks: Block[] = [];
  for (let position = XERIAL_HEADER_BYTES; position < section.length;) {
    if (section.length - position < 4) throw invalidRecord('Truncated snappy chunk length');
    const start = position + 4;
    const byteLength = section.readUInt32BE(position);
    if (byteLength > section.length - start)
      throw invalidRecord(`Truncated snappy chunk of ${byteLength} bytes`);
    position = start + byteLength;
    blocks.push(readBlockHeader(section, start, position));
  }
  return blocks;
}

function readBlockHeader(section: Buffer, start: number, end: number): Block {
  let outputBytes = 0;
  for (let position = start, scale = 1; ; position++, scale *= 128) {
    if (position >= end || position - start >= 5) throw invalidRecord('Invalid snappy block length');
    const byte = section[position]!;
    outputBytes += (byte & 0x7f) * scale;
    if (byte < 0x80) break;
  }
  if (outputBytes > (end - start) * EXPANSION_RATIO_MAX) {
    throw invalidRecord(`A snappy block of ${end - start} bytes cannot decompress to ${outputBytes} bytes`);
  }
  return { start, end, outputBytes };
}

function concatOutputs(outputs: readonly (string | Buffer)[], outputBytes: number): Buffer {
  // The cast is safe, because snappy returns strings only if its `asBuffer` option is false.
  const buffers = outputs as readonly Buffer[];
  const output = buffers.length === 1 ? buffers[0]! : Buffer.concat(buffers);
  for (const buffer of buffers) if (buffer !== output) freeIfLarge(buffer);
  if (output.length !== outputBytes) throw invalidRecord('Snappy output differs from its declared size');
  return output;
}
