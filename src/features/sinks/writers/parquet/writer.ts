// The Parquet writer, which stores each record exactly once in a directory or in S3. See README.md.
import { hash, randomUUID } from 'node:crypto';
import type { ParquetTarget, SinkTestRecord } from '../../../../../protocols/port/index.ts';
import { DATE_MS_MAX } from '../../../../../storage/base/time-text.ts';
import type { Cursor } from '../../cursor-table.ts';
import { claimPosition, convertPosition, movePosition, NO_POSITION, toCursor } from '../../position.ts';
import type {
  FileTarget,
  ObjectStore,
  PartitionWriter,
  SinkBatch,
  SinkRecord,
  SinkWriter,
  SourcePartition,
  WriterContext,
} from '../../writer.ts';
import { Archive } from './archive.ts';
import type { Cell } from './cells.ts';
import { type FileType, fileColumnsOf, UNITS_PER_MS } from './columns.ts';
import { Encoder } from './encoder.ts';
import { Journal } from './journal.ts';
import { describeDays } from './row-days.ts';
import { Rows } from './rows.ts';

const PREVIEW_ROWS_MAX = 10;
const PREVIEW_LENGTH_MAX = 200;
const VERSIONS_WARNING =
  'The bucket keeps a hidden copy of each file in _polylog/, because the sink may not delete versions. ' +
  'Allow s3:DeleteObjectVersion there, or set old_versions = "keep".';
const NANOSECONDS_NOTE =
  'Its timestamps have nanoseconds, which Spark cannot read. Another url gets microseconds.';

export class ParquetWriter implements SinkWriter {
  /** The objects of a larger batch outlive the young generation, and cause full collections in both threads. */
  readonly batchRecordsMax = 250;
  readonly usesKeyFields: boolean;
  readonly usesMqttTopic = true;
  readonly files: FileTarget;
  readonly #context: WriterContext;
  readonly #archive: Archive;
  readonly #encoder = new Encoder();

  constructor(context: WriterContext, target: ParquetTarget, store: ObjectStore) {
    this.#context = context;
    this.#archive = new Archive(context, target, store);
    this.usesKeyFields = target.columns.some(({ from }) => from.part === 'key' && from.path.length > 0);
    this.files = {
      location: hash('sha256', `${target.endpoint ?? ''} ${target.url}`).slice(0, 12),
      warning: () => (store.hasKeptVersion && target.oldVersions !== 'keep' ? VERSIONS_WARNING : undefined),
      checkPresent: async (signal) => void (await this.#archive.readOwner(this.#isKnown, signal)),
      checkWritable: async (signal) => void (await this.#archive.test(this.#isKnown, 'check', signal)),
      writtenEnd: async (source, cursor, signal) => {
        const last = await new Journal(this.#archive, source).read(signal);
        return convertPosition(last?.position ?? NO_POSITION, context.restore, source, cursor).position
          .writtenEnd;
      },
    };
  }

  async open(
    source: SourcePartition,
    signal: AbortSignal,
    cursor: Cursor = { offset: 0 },
  ): Promise<PartitionWriter> {
    const [archive, encoder] = [this.#archive, this.#encoder];
    const isKnown = cursor.location === this.files.location;
    await archive.claim(isKnown || this.#isKnown, signal);
    encoder.use(archive.layout);
    const journal = new Journal(archive, source);
    const last = await journal.read(signal);
    if (isKnown && last === undefined)
      throw archive.missing(`the position of ${source.topic}-${source.partition}`);
    let position = claimPosition(last?.position ?? NO_POSITION, this.#context, source, cursor);
    await journal.takeOver(last, position, signal);

    let addedEnd = 0;
    const rejected: number[] = [];
    const add = async ({ records }: SinkBatch, isRehearsal: boolean) => {
      const isEmpty = (await encoder.add(records, source, isRehearsal)) === 0;
      if (!isEmpty && !isRehearsal) addedEnd = Math.max(addedEnd, records.at(-1)!.offset + 1);
      return { isEmpty };
    };
    const commit = async (offset: number, resent: readonly number[], signal: AbortSignal): Promise<void> => {
      const writtenEnd = Math.max(position.writtenEnd, addedEnd);
      const next = movePosition({ ...position, writtenEnd }, offset, {
        rejected: rejected.splice(0),
        resent,
      });
      addedEnd = 0;
      await journal.commit(next, await encoder.finish(), signal);
      position = next;
    };
    return {
      cursor: {
        ...toCursor(position),
        store: (offset, signal) => commit(offset, [], signal),
      },
      write: (batch) => add(batch, false),
      giveUp: (offset) => void rejected.push(offset),
      rehearse: (batch) => add(batch, true),
      files: {
        writtenEnd: position.writtenEnd,
        isFull: () => encoder.isFull,
        commit,
        discard: () => encoder.discard(),
      },
    };
  }

  async test(signal: AbortSignal): Promise<string> {
    const isClaimed = await this.#archive.test(this.#isKnown, `test-${randomUUID()}`, signal);
    const { url, layout } = this.#archive;
    return [
      `${url} is writable, and ${isClaimed ? 'belongs to this sink' : 'no other sink uses it'}.`,
      describeDays(layout),
      ...(layout.hasNanoseconds ? [NANOSECONDS_NOTE] : []),
    ].join(' ');
  }

  async preview(source: SourcePartition, record: SinkRecord): Promise<SinkTestRecord['rows']> {
    const columns = fileColumnsOf(this.#archive.layout);
    const rows: SinkTestRecord['rows'] = [];
    new Rows(this.#archive.layout).forEach(
      record,
      source,
      (row) => {
        rows.push(Object.fromEntries(columns.map(({ name, type }, at) => [name, previewOf(row[at]!, type)])));
      },
      PREVIEW_ROWS_MAX,
    );
    return rows;
  }

  close(): Promise<void> {
    this.#encoder.close();
    return this.#archive.store.close();
  }

  get #isKnown(): boolean {
    return this.#context.hasUsed(this.files.location);
  }
}

function previewOf(cell: Cell, type: FileType): string | null {
  if (cell === null) return null;
  if (cell instanceof Uint8Array) {
    const bytes = Buffer.from(cell.subarray(0, 4 * PREVIEW_LENGTH_MAX));
    return (type === 'binary' ? `\\x${bytes.toString('hex')}` : bytes.toString()).slice(
      0,
      PREVIEW_LENGTH_MAX,
    );
  }
  const unitsPerMs = UNITS_PER_MS[type];
  const timeMs = unitsPerMs === undefined ? Number.NaN : Number(BigInt(cell) / unitsPerMs);
  const isTime = Math.abs(timeMs) <= DATE_MS_MAX;
  return isTime ? new Date(timeMs).toISOString() : String(cell).slice(0, PREVIEW_LENGTH_MAX);
}
