// `polylog log dump`: streams frames as JSON lines, holding one batch in memory at a time.
import { isUtf8 } from 'node:buffer';
import { nodeFileSystem } from '../../../storage/index.ts';
import {
  type DumpedBatch,
  type DumpedFrame,
  type DumpedPair,
  type DumpedRecord,
  dumpFrames,
  type InspectionTarget,
  listSegmentFiles,
  viewWithJournal,
} from '../../../storage/inspect/index.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { fileSizeOrZero, LogProgress, totalFileBytes } from './progress.ts';
import { displayPath, type LogLocation, withLogTarget } from './target.ts';

export interface DumpOptions {
  readonly from?: number;
  readonly to?: number;
  readonly limit?: number;
  readonly batches?: boolean;
  readonly key: Encoding;
  readonly value: Encoding;
}

type Encoding = 'text' | 'hex' | 'base64' | 'none';

const CHUNK_CHARACTERS = 64 * 1024;

const ATTRIBUTES = ['transactional', 'control', 'append-time', 'aborts'] as const;

export function dump(location: LogLocation, options: DumpOptions, io: CliIo): Promise<number> {
  return withLogTarget(location, io, async (target) => {
    const lines = new LineWriter(io, options.limit ?? Number.POSITIVE_INFINITY);
    const { fileSystem, corruptBlocks } = await viewWithJournal(
      target.volumeView ?? nodeFileSystem,
      target.dataDirectory,
    );
    for (const { path, position } of corruptBlocks)
      io.err(`polylog: ${displayPath(path, io)} byte ${position}: corrupt journal block\n`);
    const { offlineLogs = [] } = target;
    for (const { topic, partition, reason } of offlineLogs)
      io.err(`polylog: ${topic}:${partition} cannot be read: ${reason}\n`);
    const files = await selectSegmentFiles(target, options);
    // Show progress only when the output is redirected.
    const showsProgress = io.columns === undefined && io.progress !== undefined;
    const totalBytes = showsProgress ? await totalFileBytes(files.map(({ file }) => file)) : 0;
    const progress = new LogProgress(showsProgress ? io : {}, totalBytes);
    let completedFileBytes = 0;
    let isCorrupt = corruptBlocks.length + offlineLogs.length > 0;
    for (const { file, isNewest } of files) {
      for await (const frame of dumpFrames(fileSystem, file, offsetRange(options))) {
        progress.update(completedFileBytes + frame.position);
        if (frame.kind === 'invalid') {
          // A torn or in-progress write at the end of the newest segment is not a failure.
          if (!frame.endsFile || !isNewest) isCorrupt = true;
          const { position, byteLength, reason } = frame;
          const prefix = `${displayPath(file, io)} byte ${position}`;
          io.err(`polylog: ${prefix}: ${reason}; skipped ${byteLength} bytes\n`);
          continue;
        }
        const line = formatFrame(displayPath(file, io), frame, options);
        if (line !== undefined) await lines.add(line);
        if (lines.isDone) break;
      }
      if (lines.isDone) break;
      if (showsProgress) completedFileBytes += await fileSizeOrZero(file);
    }
    progress.clear();
    await lines.flush();
    return isCorrupt ? EXIT.failed : EXIT.done;
  });
}

interface DumpedFile {
  readonly file: string;
  /** Only the newest segment of a log may end in a torn write. */
  readonly isNewest: boolean;
}

/** Skips segments that end before `from`, judging by the next segment's base offset. */
async function selectSegmentFiles(
  target: InspectionTarget,
  { from = 0 }: DumpOptions,
): Promise<DumpedFile[]> {
  if (target.kind === 'file') return [{ file: target.path, isNewest: true }];
  const files: DumpedFile[] = [];
  for (const { directory } of target.logs) {
    const segments = await listSegmentFiles(target.volumeView ?? nodeFileSystem, directory);
    for (const [index, segment] of segments.entries()) {
      const next = segments[index + 1];
      if (next === undefined || next.baseOffset > from) {
        files.push({ file: segment.path, isNewest: next === undefined });
      }
    }
  }
  return files;
}

function offsetRange({ from, to }: DumpOptions): { fromOffset: number; toOffset: number } {
  return { fromOffset: from ?? 0, toOffset: to ?? Number.POSITIVE_INFINITY };
}

/** Buffers lines into large writes and enforces `--limit`. */
class LineWriter {
  readonly #io: CliIo;
  #remainingLines: number;
  #text = '';
  #isClosed = false;

  constructor(io: CliIo, limit: number) {
    this.#io = io;
    this.#remainingLines = limit;
  }

  get isDone(): boolean {
    return this.#isClosed || this.#remainingLines <= 0;
  }

  async add(line: string): Promise<void> {
    if (this.isDone) return;
    this.#remainingLines--;
    this.#text += `${line}\n`;
    if (this.#text.length >= CHUNK_CHARACTERS) await this.flush();
  }

  async flush(): Promise<void> {
    if (this.#text === '' || this.#isClosed) return;
    const text = this.#text;
    this.#text = '';
    this.#isClosed = !(await this.#io.write(text));
  }
}

function formatFrame(
  file: string,
  frame: Exclude<DumpedFrame, { kind: 'invalid' }>,
  options: DumpOptions,
): string | undefined {
  if (frame.kind === 'batch') return batchLine(file, frame);
  return options.batches ? undefined : recordLine(file, frame, options);
}

/** Builds the JSON text directly, because JSON.stringify cannot write exact 64-bit integers. */
function batchLine(file: string, batch: DumpedBatch): string {
  const attributes = ATTRIBUTES.filter((_, bit) => (batch.attributes & (1 << bit)) !== 0);
  const unknownBits = batch.attributes >>> ATTRIBUTES.length;
  const names = unknownBits === 0 ? attributes : [...attributes, `unknown ${batch.attributes}`];
  return (
    `{"frame":"batch","file":${JSON.stringify(file)},"position":${batch.position},"offset":${batch.offset}` +
    `,"totalLength":${batch.totalLength},"metadataLength":${batch.metadataLength}` +
    `,"formatVersion":${batch.formatVersion},"checksum":"${batch.checksum.toString(16).padStart(8, '0')}"` +
    `,"attributes":${JSON.stringify(names)},"recordCount":${batch.recordCount}` +
    `,"byteLength":${batch.byteLength},"lastOffsetDelta":${batch.lastOffsetDelta}` +
    `,"firstTimestampMs":${batch.firstTimestampMs},"maxTimestampMs":${batch.maxTimestampMs}` +
    `,"leaderEpoch":${batch.leaderEpoch},"producerId":${batch.producerId}` +
    `,"producerEpoch":${batch.producerEpoch},"baseSequence":${batch.baseSequence}}`
  );
}

function recordLine(file: string, record: DumpedRecord, { key, value }: DumpOptions): string {
  const pairsJson = (entries: readonly DumpedPair[]): string =>
    JSON.stringify(entries.map(([name, item]) => [encode(name, 'text'), encode(item, value)]));
  const keyField = key === 'none' ? '' : `,"key":${JSON.stringify(encode(record.key, key))}`;
  const valueFields =
    value === 'none'
      ? ''
      : `,"headers":${pairsJson(record.headers)},"sourceAttributes":${pairsJson(record.sourceAttributes)}` +
        `,"value":${JSON.stringify(encode(record.value, value))}`;
  return (
    `{"frame":"record","file":${JSON.stringify(file)},"position":${record.position},"offset":${record.offset}` +
    `,"totalLength":${record.totalLength},"metadataLength":${record.metadataLength}` +
    `,"protocolDataLength":${record.protocolDataLength},"dataLength":${record.dataLength}` +
    `,"flags":${record.flags},"timestampMs":${record.timestampMs}${keyField}${valueFields}}`
  );
}

/** Returns text as a string, and other bytes as an object that names the encoding. */
function encode(bytes: Buffer | null, encoding: Encoding): unknown {
  if (bytes === null) return null;
  if (encoding === 'hex') return { hex: bytes.toString('hex') };
  if (encoding === 'text' && isUtf8(bytes)) return bytes.toString('utf8');
  return { base64: bytes.toString('base64') };
}
