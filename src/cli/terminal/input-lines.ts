// Splits standard input into lines of bytes. A line ends with LF or CR LF; the last line needs no terminator.
import { formatSize } from '../../config/units.ts';
import type { CliIo } from './cli-io.ts';

const LF = 0x0a;
const CR = 0x0d;
const BOM_BYTES_MAX = 4;

/** Standard input cannot be turned into messages. */
export class InputError extends Error {}

/**
 * Yields the lines completed by each chunk of input, until the input ends or the command is interrupted.
 * Bytes are unchanged, except that a leading byte order mark is removed and marked UTF-16 is converted to UTF-8.
 * @param pendingBytesMax the most bytes to buffer while waiting for the end of a line
 * @throws InputError
 */
export async function* inputLines(
  io: Pick<CliIo, 'input' | 'interrupted' | 'err'>,
  pendingBytesMax: number,
): AsyncGenerator<readonly Buffer[]> {
  const { input, interrupted, err } = io;
  let pendingChunks: Buffer[] = [];
  let pendingBytes = 0;
  let lineCount = 0;
  for await (const chunk of applyByteOrderMark(untilInterrupted(input, interrupted), err)) {
    const lines: Buffer[] = [];
    let start = 0;
    for (let end = chunk.indexOf(LF); end >= 0; end = chunk.indexOf(LF, start)) {
      const finalChunk = chunk.subarray(start, end);
      lines.push(
        stripCarriageReturn(pendingBytes === 0 ? finalChunk : Buffer.concat([...pendingChunks, finalChunk])),
      );
      pendingChunks = [];
      pendingBytes = 0;
      start = end + 1;
    }
    pendingChunks.push(chunk.subarray(start));
    pendingBytes += chunk.length - start;
    lineCount += lines.length;
    if (lines.length > 0) yield lines;
    if (pendingBytes > pendingBytesMax)
      throw new InputError(
        `line ${lineCount + 1} is longer than the limit of ${formatSize(pendingBytesMax)}`,
      );
  }
  if (pendingBytes === 0 || interrupted?.aborted === true) return;
  const lastLine = stripCarriageReturn(Buffer.concat(pendingChunks));
  if (lineCount === 0 && lastLine.includes(CR))
    err("warning: the input has CR but no LF, so it is one line. To split at CR, use tr '\\r' '\\n'.\n");
  yield [lastLine];
}

function stripCarriageReturn(line: Buffer): Buffer {
  return line.at(-1) === CR ? line.subarray(0, -1) : line;
}

/** Converts one chunk. It is called without a chunk at the end of the input. */
type Converter = (chunk?: Buffer) => Buffer;

async function* applyByteOrderMark(
  chunks: AsyncIterable<Uint8Array>,
  warn: (text: string) => void,
): AsyncGenerator<Buffer> {
  let head = Buffer.alloc(0);
  let convert: Converter | undefined;
  const convertChunk: Converter = (chunk) => {
    if (convert !== undefined) return convert(chunk);
    if (chunk !== undefined) {
      head = Buffer.concat([head, chunk]);
      // A short first line must not wait for more input.
      if (head.length < BOM_BYTES_MAX && !head.includes(LF)) return Buffer.alloc(0);
    }
    convert = converterFor(head, warn);
    return convert(head.toString('hex', 0, 3) === 'efbbbf' ? head.subarray(3) : head);
  };
  for await (const chunk of chunks)
    yield convertChunk(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length));
  // An input shorter than a byte order mark is still in `head`.
  if (convert === undefined) yield convertChunk();
  yield convertChunk();
}

function converterFor(head: Buffer, warn: (text: string) => void): Converter {
  const bomHex = head.toString('hex', 0, BOM_BYTES_MAX);
  if (bomHex === 'fffe0000' || bomHex === '0000feff')
    throw new InputError('the input is UTF-32. Convert it with iconv -f UTF-32 -t UTF-8.');
  if (bomHex.startsWith('fffe') || bomHex.startsWith('feff')) {
    warn('warning: the input is UTF-16; its lines are converted to UTF-8.\n');
    return utf16Converter(bomHex.startsWith('fffe') ? 'utf-16le' : 'utf-16be');
  }
  // Without a byte order mark this could be binary data, so it is not converted.
  if (/^(?:(?:[^\0]\0){2}|(?:\0[^\0]){2})/.test(head.toString('latin1', 0, BOM_BYTES_MAX)))
    warn(
      'warning: the input looks like UTF-16 without a byte order mark and is read as bytes. If it is text, convert it to UTF-8.\n',
    );
  return (chunk) => chunk ?? Buffer.alloc(0);
}

function utf16Converter(encoding: 'utf-16le' | 'utf-16be'): Converter {
  const decoder = new TextDecoder(encoding, { fatal: true });
  return (chunk) => {
    try {
      return Buffer.from(decoder.decode(chunk, { stream: chunk !== undefined }));
    } catch {
      throw new InputError('the input starts with a UTF-16 byte order mark but is not valid UTF-16');
    }
  };
}

/** Yields chunks until the signal aborts, abandoning the pending read. */
async function* untilInterrupted(
  input: AsyncIterable<Uint8Array> | undefined,
  interrupted: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  if (input === undefined) return;
  const chunks = input[Symbol.asyncIterator]();
  // Racing every read against one shared promise would retain all chunks until that promise settled.
  let stopWaiting = (): void => {};
  const onAbort = (): void => stopWaiting();
  interrupted?.addEventListener('abort', onAbort);
  try {
    while (interrupted?.aborted !== true) {
      const next = await new Promise<IteratorResult<Uint8Array> | undefined>((resolve, reject) => {
        stopWaiting = () => resolve(undefined);
        chunks.next().then(resolve, reject);
      });
      if (next === undefined || next.done === true) return;
      yield next.value;
    }
  } finally {
    interrupted?.removeEventListener('abort', onAbort);
  }
}
