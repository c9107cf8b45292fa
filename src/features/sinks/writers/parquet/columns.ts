// The columns of a Parquet sink's files.
import type { SchemaElement } from 'hyparquet-writer/src/index.js';
import type { ParquetColumn, ParquetTarget } from '../../../../../protocols/port/index.ts';

export interface Layout extends Pick<ParquetTarget, 'columns' | 'rowsFrom' | 'timeZone' | 'dayRules'> {
  /** Set for a folder that release 0.12.0 began. Spark cannot read nanoseconds, but one table needs one unit. */
  readonly hasNanoseconds?: boolean | undefined;
}

/**
 * The names in `owner.json`, where `timestamp` means nanoseconds. A record's own time has milliseconds, which take less
 * space.
 */
export type FileType = ParquetColumn['type'] | 'timestamp(ms)' | 'timestamp(us)' | 'binary';

export interface FileColumn {
  readonly name: string;
  readonly type: FileType;
  /** Whether the cells are safe integers, and those of neighbouring rows are close. */
  readonly isSequence?: boolean;
  /** Whether the cells are bytes, even if the type is `string`. */
  readonly hasBytes?: boolean;
}

/** The format requires a converted type beside each logical type that has one, for older readers. */
export const ELEMENTS = {
  string: { type: 'BYTE_ARRAY', converted_type: 'UTF8', logical_type: { type: 'STRING' } },
  binary: { type: 'BYTE_ARRAY' },
  boolean: { type: 'BOOLEAN' },
  int64: { type: 'INT64' },
  double: { type: 'DOUBLE' },
  timestamp: { type: 'INT64', logical_type: { type: 'TIMESTAMP', isAdjustedToUTC: true, unit: 'NANOS' } },
  'timestamp(us)': {
    type: 'INT64',
    converted_type: 'TIMESTAMP_MICROS',
    logical_type: { type: 'TIMESTAMP', isAdjustedToUTC: true, unit: 'MICROS' },
  },
  'timestamp(ms)': {
    type: 'INT64',
    converted_type: 'TIMESTAMP_MILLIS',
    logical_type: { type: 'TIMESTAMP', isAdjustedToUTC: true, unit: 'MILLIS' },
  },
} as const satisfies Record<FileType, Omit<SchemaElement, 'name'>>;

export const UNITS_PER_MS: Partial<Record<FileType, bigint>> = {
  timestamp: 1_000_000n,
  'timestamp(us)': 1000n,
  'timestamp(ms)': 1n,
};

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

export function fileColumnsOf({ columns, hasNanoseconds }: Layout): readonly FileColumn[] {
  if (columns.length === 0) return DEFAULT_COLUMNS;
  const fieldTime = hasNanoseconds ? 'timestamp' : 'timestamp(us)';
  return columns.map(({ name, type, from: { part } }) => ({
    name,
    type: type !== 'timestamp' ? type : part === 'time' ? 'timestamp(ms)' : fieldTime,
    isSequence:
      part === 'time'
        ? type === 'timestamp' || type === 'int64'
        : type === 'int64' && (part === 'partition' || part === 'offset'),
  }));
}
