// Splits standard input into lines of bytes. A line ends with LF or CR LF; the last line needs no terminator.
import { TextDecoder } from 'node:util';
import { encodingOf } from '../../config/text-files.ts';
import { formatSize } from '../../config/units.ts';
import type { CliIo } from './cli-io.ts';

const LF = 0x0a;
const CR = 0x0d;
const BOM_BYTES_MAX = 4;

/** Standard input cannot be turned into messages. */
export class InputError extends Error {}

/**
 * Yields the lines completed by each chunk of input, until the input ends or the command is interrupted.
 * Bytes are unchanged, except that marked UTF-16 is converted to UTF-8, and no line keeps a leading byte order mark.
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
  for await (const chunk of convertUtf16(withWholeMark(untilInterrupted(input, interrupted)), err)) {
    const lines: Buffer[] = [];
    let start = 0;
    for (let end = chunk.indexOf(LF); end >= 0; end = chunk.indexOf(LF, start)) {
      const finalChunk = chunk.subarray(start, end);
      lines.push(trimLine(pendingBytes === 0 ? finalChunk : Buffer.concat([...pendingChunks, finalChunk])));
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
  const lastLine = trimLine(Buffer.concat(pendingChunks));
  if (lineCount === 0 && lastLine.includes(CR))
    err("warning: the input has CR but no LF, so it is one line. To split at CR, use tr '\\r' '\\n'.\n");
  yield [lastLine];
}

/** Removes a final CR, and the byte order marks that joined files have at the start of any line. */
function trimLine(line: Buffer): Buffer {
  let start = 0;
  while (line[start] === 0xef && line[start + 1] === 0xbb && line[start + 2] === 0xbf) start += 3;
  const end = line.at(-1) === CR ? line.length - 1 : line.length;
  return end - start === line.length ? line : line.subarray(start, end);
}

/** Joins the first chunks until they can hold a byte order mark. A short first line does not wait for more input. */
async function* withWholeMark(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  let head: Buffer | undefined = Buffer.alloc(0);
  for await (const chunk of chunks) {
    const bytes: Buffer = head
      ? Buffer.concat([head, chunk])
      : Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    head = head && bytes.length < BOM_BYTES_MAX && !bytes.includes(LF) ? bytes : undefined;
    if (head === undefined) yield bytes;
  }
  if (head !== undefined) yield head;
}

async function* convertUtf16(
  chunks: AsyncIterable<Buffer>,
  warn: (text: string) => void,
): AsyncGenerator<Buffer> {
  let decoder: TextDecoder | undefined;
  let isFirst = true;
  for await (const chunk of chunks) {
    if (isFirst) decoder = decoderFor(chunk, warn);
    isFirst = false;
    yield decoder ? convert(decoder, chunk) : chunk;
  }
  if (decoder) yield convert(decoder);
}

/** Returns undefined for input that is stored as it is, which may be binary. */
function decoderFor(head: Buffer, warn: (text: string) => void): TextDecoder | undefined {
  if (['fffe0000', '0000feff'].includes(head.toString('hex', 0, BOM_BYTES_MAX)))
    throw new InputError('the input is UTF-32. Convert it with iconv -f UTF-32 -t UTF-8.');
  const encoding = encodingOf(head);
  if (encoding !== 'utf-8') return new TextDecoder(encoding, { fatal: true });
  if (head.subarray(0, 2).includes(0))
    warn('warning: the input is not UTF-8 text, and is read as bytes. If it is text, save it as UTF-8.\n');
  return undefined;
}

/** @param chunk undefined at the end of the input */
function convert(decoder: TextDecoder, chunk?: Buffer): Buffer {
  try {
    return Buffer.from(decoder.decode(chunk, { stream: chunk !== undefined }));
  } catch {
    throw new InputError('the input starts with a UTF-16 byte order mark but is not valid UTF-16');
  }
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
