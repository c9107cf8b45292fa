// The columns of a Parquet sink's files.
import type { SchemaElement } from 'hyparquet-writer/src/index.js';
import type { ParquetColumn, ParquetTarget } from '../../../../../protocols/port/index.ts';

export type Layout = Pick<ParquetTarget, 'columns' | 'rowsFrom' | 'timeZone'>;

/** A record's own time has milliseconds, which take less space than the nanoseconds of a `timestamp`. */
export type FileType = ParquetColumn['type'] | 'timestamp(ms)' | 'binary';

export interface FileColumn {
  readonly name: string;
  readonly type: FileType;
  /** Whether the cells are safe integers, and those of neighbouring rows are close. */
  readonly isSequence?: boolean;
  /** Whether the cells are bytes, even if the type is `string`. */
  readonly hasBytes?: boolean;
}

export const ELEMENTS = {
  string: { type: 'BYTE_ARRAY', converted_type: 'UTF8', logical_type: { type: 'STRING' } },
  binary: { type: 'BYTE_ARRAY' },
  boolean: { type: 'BOOLEAN' },
  int64: { type: 'INT64' },
  double: { type: 'DOUBLE' },
  timestamp: { type: 'INT64', logical_type: { type: 'TIMESTAMP', isAdjustedToUTC: true, unit: 'NANOS' } },
  'timestamp(ms)': {
    type: 'INT64',
    logical_type: { type: 'TIMESTAMP', isAdjustedToUTC: true, unit: 'MILLIS' },
  },
} as const satisfies Record<FileType, Omit<SchemaElement, 'name'>>;

const DEFAULT_COLUMNS: readonly FileColumn[] = [
  { name: 'topic', type: 'string' },
  { name: 'partition', type: 'int64', isSequence: true },
  { name: 'offset', type: 'int64', isSequence: true },
  { name: 'time', type: 'timestamp(ms)', isSequence: true },
  { name: 'key', type: 'string' },
  { name: 'key_bytes', type: 'binary', hasBytes: true },
  { name: 'mqtt_topic', type: 'string' },
  { name: 'headers', type: 'string' },
  { name: 'value', type: 'string', hasBytes: true },
  { name: 'value_bytes', type: 'binary', hasBytes: true },
  { name: 'value_text', type: 'string', hasBytes: true },
];

export function fileColumnsOf({ columns }: Layout): readonly FileColumn[] {
  if (columns.length === 0) return DEFAULT_COLUMNS;
  return columns.map(({ name, type, from: { part } }) => ({
    name,
    type: type === 'timestamp' && part === 'time' ? 'timestamp(ms)' : type,
    isSequence:
      part === 'time'
        ? type === 'timestamp' || type === 'int64'
        : type === 'int64' && (part === 'partition' || part === 'offset'),
  }));
}
