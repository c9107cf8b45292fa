// Limits and error handling shared by the compression codecs.

import { availableParallelism } from 'node:os';
import { invalidRecord, RecordsError, tooLarge } from './errors.ts';

/**
 * Output up to this size is decompressed synchronously, and larger output on the thread pool. It equals one zstd block:
 * Java clients omit the content size, so even their smallest batches count as a full block.
 */
export const SYNC_OUTPUT_BYTES_MAX = 128 * 1024;

/**
 * The same for LZ4 and Snappy, which decode a MiB in under a millisecond. The connection waits for the thread pool, so
 * the detour pays only if a core is spare.
 */
export const FAST_SYNC_OUTPUT_BYTES_MAX = availableParallelism() <= 2 ? 1024 * 1024 : SYNC_OUTPUT_BYTES_MAX;

/** Delays a codec until there is memory for its output. */
export interface DecompressionGate {
  /** A second call replaces the memory of the first. */
  run(outputBytes: number, decompress: () => Buffer | Promise<Buffer>): Buffer | Promise<Buffer>;
}

export const NO_GATE: DecompressionGate = { run: (_outputBytes, decompress) => decompress() };

export function checkOutputBytes(outputBytes: number, outputBytesMax: number): void {
  if (outputBytes > outputBytesMax) {
    throw tooLarge(
      `The batch decompresses to up to ${outputBytes} bytes; the limit is ${outputBytesMax} (kafka.decompressed_size_max)`,
    );
  }
}

/** Runs a codec and converts its errors to RecordsError. */
export function runCodec(
  codec: string,
  decompress: () => Buffer | Promise<Buffer>,
): Buffer | Promise<Buffer> {
  try {
    const output = decompress();
    if (!(output instanceof Promise)) return output;
    return output.catch((cause: unknown) => {
      throw toRecordsError(codec, cause);
    });
  } catch (cause) {
    throw toRecordsError(codec, cause);
  }
}

function toRecordsError(codec: string, cause: unknown): RecordsError {
  if (cause instanceof RecordsError) return cause;
  return invalidRecord(
    `Invalid ${codec} data: ${cause instanceof Error ? cause.message : String(cause)}`,
    cause,
  );
}
