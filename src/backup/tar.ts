// Streams regular files to and from a tar archive. The library only encodes and parses; it never touches the disk.
import { type EntryData, Header, type ParseEvent, Parser, Pax } from 'tar';
import type { SnapshotFile } from '../../storage/backup/index.ts';
import { BackupError } from './format.ts';

const BLOCK_BYTES = 512;

export async function* writeTar(files: AsyncIterable<SnapshotFile>, nowMs: number): AsyncGenerator<Buffer> {
  for await (const { path, byteSize, mtimeMs = nowMs, chunks } of files) {
    // Rounded up, so that a restored segment never expires early.
    const mtime = new Date(Math.ceil(mtimeMs / 1000) * 1000);
    const block = Buffer.alloc(BLOCK_BYTES);
    const needsPax = new Header({
      path,
      size: byteSize,
      mtime,
      mode: 0o600,
      uid: 0,
      gid: 0,
      type: 'File',
    }).encode(block);
    if (needsPax) yield Buffer.from(new Pax({ path, size: byteSize }).encode());
    yield block;
    yield* chunks;
    if (byteSize % BLOCK_BYTES > 0) yield Buffer.alloc(BLOCK_BYTES - (byteSize % BLOCK_BYTES));
  }
  yield Buffer.alloc(2 * BLOCK_BYTES);
}

/** Read each file completely before requesting the next. @throws BackupError */
export async function* readTar(
  input: AsyncIterable<Uint8Array>,
  firstPath: string,
): AsyncGenerator<SnapshotFile> {
  const items = parse(input, Buffer.from(`${firstPath}\0`));
  async function* body({ size, path }: EntryData): AsyncGenerator<Buffer> {
    for (let remaining = size; remaining > 0;) {
      const { value } = await items.next();
      if (!Buffer.isBuffer(value)) throw new BackupError('damaged', `${path} is incomplete`);
      remaining -= value.length;
      yield value;
    }
  }
  for await (const entry of items) {
    if (Buffer.isBuffer(entry) || entry.type !== 'File')
      throw new BackupError('damaged', 'it has a member that is not a regular file');
    const { path, size, mtime } = entry;
    yield { path, byteSize: size, ...(mtime && { mtimeMs: mtime.getTime() }), chunks: body(entry) };
  }
}

/** Yields each entry followed by its data, which is a view of an input chunk. */
async function* parse(
  input: AsyncIterable<Uint8Array>,
  signature: Buffer,
): AsyncGenerator<EntryData | Buffer> {
  const parser = new Parser({ strict: true });
  let position = 0;
  let hasEnded = false;
  for await (const chunk of input) {
    const expected = signature.subarray(position, position + chunk.length);
    if (!expected.equals(chunk.subarray(0, expected.length)))
      throw new BackupError(
        'format',
        'the input is not a Polylog backup; if it is compressed, decompress it first',
      );
    position += chunk.length;
    parser.push(chunk);
    for (let event = nextEvent(parser); event !== undefined; event = nextEvent(parser)) {
      if (event.type === 'entry') yield event.entry;
      else if (event.type === 'body')
        yield Buffer.from(event.data.buffer, event.data.byteOffset, event.data.length);
      else if (event.type === 'end') hasEnded = true;
    }
  }
  // The parser ends after the first of the two zero blocks.
  if (!hasEnded || position < parser.offset + BLOCK_BYTES)
    throw new BackupError('damaged', `it is truncated after ${position} bytes`);
}

function nextEvent(parser: Parser): ParseEvent | undefined {
  try {
    return parser.next();
  } catch (error) {
    throw new BackupError('damaged', (error as Error).message);
  }
}
