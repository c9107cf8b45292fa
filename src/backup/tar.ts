// Streams regular files to and from a tar archive. The library only encodes and parses; it never touches the disk.
import { Header, Parser, Pax, type ReadEntry } from 'tar';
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
    if (needsPax) yield new Pax({ path, size: byteSize }).encode();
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
  async function* body({ size, path }: ReadEntry): AsyncGenerator<Buffer> {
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

/** Yields each entry followed by its data. Buffers only the items of one input chunk. */
async function* parse(
  input: AsyncIterable<Uint8Array>,
  signature: Buffer,
): AsyncGenerator<ReadEntry | Buffer> {
  const items: (ReadEntry | Buffer)[] = [];
  const problems: string[] = [];
  let isComplete = false;
  let position = 0;
  const parser = new Parser({ strict: true, brotli: false, zstd: false });
  parser.on('entry', (entry: ReadEntry) => {
    items.push(entry);
    entry.on('data', (data) => items.push(data));
  });
  parser.on('ignoredEntry', () => problems.push('it has an unsupported member'));
  parser.on('error', (error: Error) => problems.push(error.message));
  parser.on('eof', () => {
    isComplete = true;
  });
  for await (const bytes of input) {
    const chunk = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    // This also keeps the parser from decompressing its input, which has no memory bound.
    const expected = signature.subarray(position, position + chunk.length);
    if (!expected.equals(chunk.subarray(0, expected.length)))
      throw new BackupError(
        'format',
        'the input is not a Polylog backup; if it is compressed, decompress it first',
      );
    position += chunk.length;
    if (!isComplete) parser.write(chunk);
    if (problems[0] !== undefined) throw new BackupError('damaged', problems[0]);
    yield* items.splice(0);
  }
  if (!isComplete) throw new BackupError('damaged', `it is truncated after ${position} bytes`);
}
