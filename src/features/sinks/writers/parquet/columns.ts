// The columns of a Parquet sink's files.
import type { ParquetColumn, ParquetTarget } from '../../../../../protocols/port/index.ts';

export type Layout = Pick<ParquetTarget, 'columns' | 'rowsFrom' | 'timeZone'>;

/** A record's own time has milliseconds, which take less space than the nanoseconds of a `timestamp`. */
export type FileType = ParquetColumn['type'] | 'timestamp(ms)' | 'binary';

export interface FileColumn {
  readonly name: string;
  readonly type: FileType;
  /** Whether neighbouring rows have close values. */
  readonly isSequence?: boolean;
}

const DEFAULT_COLUMNS: readonly FileColumn[] = [
  { name: 'topic', type: 'string' },
  { name: 'partition', type: 'int64', isSequence: true },
  { name: 'offset', type: 'int64', isSequence: true },
  { name: 'time', type: 'timestamp(ms)', isSequence: true },
  { name: 'key', type: 'string' },
  { name: 'key_bytes', type: 'binary' },
  { name: 'mqtt_topic', type: 'string' },
  { name: 'headers', type: 'string' },
  { name: 'value', type: 'string' },
  { name: 'value_bytes', type: 'binary' },
  { name: 'value_text', type: 'string' },
];

export function fileColumnsOf({ columns }: Layout): readonly FileColumn[] {
  if (columns.length === 0) return DEFAULT_COLUMNS;
  return columns.map(({ name, type, from: { part } }) => ({
    name,
    type: type === 'timestamp' && part === 'time' ? 'timestamp(ms)' : type,
    isSequence:
      (type === 'timestamp' || type === 'int64') &&
      (part === 'partition' || part === 'offset' || part === 'time'),
  }));
}
