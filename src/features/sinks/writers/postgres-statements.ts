// The statements that store a batch of records: an INSERT, or with `upsert` a DELETE and an INSERT … ON CONFLICT.
import pg from 'pg';
import type { SinkRecord, SourcePartition } from '../writer.ts';
import { hasHistory } from './postgres-history.ts';
import { DETAILS_SUFFIX } from './postgres-positions.ts';
import type { RowSource } from './postgres-rows.ts';
import type { Parameter, Statement } from './postgres-transaction.ts';

/** SQL has no RAISE, so a NULL key fails a cast of this text instead. */
export const NULL_KEY = 'polylog: NULL in an upsert column';
const PREVIEW_ROWS = 10;
const PREVIEW_VALUE_LENGTH = 200;

export interface Tables {
  /** Both names are quoted. */
  readonly records: string;
  readonly cursors: string;
  readonly rows: RowSource;
  /** The columns of `upsert`. */
  readonly keys: readonly string[];
}

/** Moves the cursor from `offset` to `nextOffset` if it still has the writer's token. */
export interface CursorMove {
  readonly sink: string;
  readonly token: string;
  readonly offset: number | null;
  readonly nextOffset: number | null;
  /** The rest of the position, if it changes. */
  readonly details: string | undefined;
}

const IS_OWN_CURSOR =
  'sink = $1 AND topic_id = $2 AND partition = $3 AND writer = $4 AND next_offset IS NOT DISTINCT FROM $5';

/** Moves the cursor and stores the records, or does neither. The last statement returns a row if it did. */
export function commitStatements(
  tables: Tables,
  source: SourcePartition,
  records: readonly SinkRecord[],
  { sink, token, offset, nextOffset, details }: CursorMove,
): Statement[] {
  const cursor = [sink, source.topicId, String(source.partition), token, offset?.toString() ?? null];
  const values = [...cursor, nextOffset?.toString() ?? null];
  const move = `UPDATE ${tables.cursors} SET next_offset = $6 WHERE ${IS_OWN_CURSOR} RETURNING 1`;
  const isOwner = `EXISTS (SELECT FROM ${tables.cursors} WHERE ${IS_OWN_CURSOR} FOR UPDATE)`;
  const text = `INSERT INTO ${tables.cursors} (sink, topic_id, partition, writer, topic)
    SELECT $1::text, $2::text || '${DETAILS_SUFFIX}', $3::integer, $4::uuid, $6 WHERE ${isOwner}
    ON CONFLICT (sink, topic_id, partition) DO UPDATE SET topic = excluded.topic, writer = excluded.writer`;
  const setDetails = details === undefined ? [] : [{ text, values: [...cursor, details], awaitsNext: true }];
  if (records.length === 0) return [...setDetails, { text: move, values }];
  const insert = insertStatement(tables, source, records, values, 'EXISTS (SELECT FROM moved)');
  return [
    ...setDetails,
    ...deleteStatements(tables, source, records, cursor, isOwner),
    { ...insert, text: `WITH moved AS (${move}), inserted AS (${insert.text}) SELECT 1 FROM moved` },
  ];
}

/** Stores the records without regard to the cursor, for a transaction that is rolled back. */
export function trialStatements(
  tables: Tables,
  source: SourcePartition,
  records: readonly SinkRecord[],
): Statement[] {
  return [
    ...deleteStatements(tables, source, records, [], 'true'),
    insertStatement(tables, source, records, [], 'true'),
  ];
}

/** Checks the types, privileges and indexes without running a trigger. */
export function checkStatements(tables: Tables): Statement[] {
  const source = { topic: '', topicId: '', partition: 0 };
  const statements = [insertStatement(tables, source, [], [], 'true')];
  if (tables.keys.length > 0) statements.push(deleteStatement(tables, source, [], [], 'true'));
  return statements.map((statement) => ({ ...statement, text: `EXPLAIN ${statement.text}` }));
}

export function cursorCheck({ cursors }: Tables): Statement {
  return { text: `EXPLAIN UPDATE ${cursors} SET next_offset = next_offset` };
}

/** Selects the first rows of the record as text. Unlike RETURNING, this needs no SELECT privilege. */
export function previewStatement({ rows }: Tables, source: SourcePartition, record: SinkRecord): Statement {
  const cells = rows.expressions.map((expression) => `left((${expression})::text, ${PREVIEW_VALUE_LENGTH})`);
  return {
    text: `SELECT ${cells.join(', ')} FROM ${rows.from(1)} LIMIT ${PREVIEW_ROWS}`,
    values: rows.parameters([record], source),
  };
}

function insertStatement(
  tables: Tables,
  source: SourcePartition,
  records: readonly SinkRecord[],
  leading: readonly Parameter[],
  condition: string,
): Statement {
  const { rows, keys } = tables;
  const values = [...leading, ...rows.parameters(records, source)];
  const from = rows.from(leading.length + 1);
  const insert = `INSERT INTO ${tables.records} (${rows.columns.map(pg.escapeIdentifier).join(', ')})`;
  if (keys.length === 0)
    return {
      text: `${insert} SELECT ${rows.expressions.join(', ')} FROM ${from} WHERE ${condition}`,
      values,
    };
  // One statement cannot change a row twice, so only the last record of each key is applied.
  const aliases = rows.columns.map((_column, index) => `c${index}`);
  const keyAliases = keys.map((key) => aliases[rows.columns.indexOf(key)]!).join(', ');
  const updates = rows.columns
    .filter((column) => !keys.includes(column))
    .map(pg.escapeIdentifier)
    .map((column) => `${column} = excluded.${column}`);
  const every = `(
      SELECT ${rows.expressions.join(', ')}, ${rows.isTombstone}, ${rows.isHistorical}, row_number() OVER () FROM ${from}
    ) AS every (${aliases.join(', ')}, is_tombstone, is_historical, position)
    WHERE CASE WHEN num_nulls(${keyAliases}) = 0 THEN true ELSE ('${NULL_KEY} ' || position)::boolean END`;
  const keyNames = keys.map(pg.escapeIdentifier);
  const upsert = (
    latest: string,
    mayUpdate: string,
  ): string => `${insert} SELECT ${aliases.join(', ')} FROM ${latest}
    WHERE NOT is_tombstone AND ${condition} ORDER BY position
    ON CONFLICT (${keyNames.join(', ')})
    DO ${updates.length === 0 ? 'NOTHING' : `UPDATE SET ${updates.join(', ')}${mayUpdate}`}`;
  if (!records.some(hasHistory)) {
    const latest = `(SELECT DISTINCT ON (${keyAliases}) * FROM ${every} ORDER BY ${keyAliases}, position DESC) AS latest`;
    return { text: upsert(latest, ''), values };
  }
  // After a key's last tombstone, its last current sample counts, or else its first historical one, which only inserts.
  const latest = `SELECT DISTINCT ON (${keyAliases}) * FROM (
      SELECT *, max(position) FILTER (WHERE is_tombstone) OVER (PARTITION BY ${keyAliases}) AS deleted_at FROM ${every}
    ) AS marked
    WHERE position > coalesce(deleted_at, 0)
    ORDER BY ${keyAliases}, is_historical, CASE WHEN is_historical THEN position ELSE -position END`;
  const isCurrent = `(${keyNames.map((name) => `excluded.${name}`).join(', ')})
    NOT IN (SELECT ${keyAliases} FROM polylog_latest WHERE is_historical)`;
  return {
    text: `WITH polylog_latest AS (${latest}) ${upsert('polylog_latest', ` WHERE ${isCurrent}`)}`,
    values,
  };
}

/** Runs before the INSERT, so a key that is deleted and written again in one batch gets a new row, as it would in two. */
function deleteStatements(
  tables: Tables,
  source: SourcePartition,
  records: readonly SinkRecord[],
  leading: readonly Parameter[],
  condition: string,
): Statement[] {
  const tombstones = tables.keys.length === 0 ? [] : records.filter(({ value }) => value === null);
  if (tombstones.length === 0) return [];
  return [{ ...deleteStatement(tables, source, tombstones, leading, condition), awaitsNext: true }];
}

function deleteStatement(
  { records, rows, keys }: Tables,
  source: SourcePartition,
  tombstones: readonly SinkRecord[],
  leading: readonly Parameter[],
  condition: string,
): Statement {
  const expressions = keys.map((key) => rows.expressions[rows.columns.indexOf(key)]);
  return {
    text: `DELETE FROM ${records} WHERE ${condition} AND (${keys.map(pg.escapeIdentifier).join(', ')})
      IN (SELECT ${expressions.join(', ')} FROM ${rows.from(leading.length + 1)})`,
    values: [...leading, ...rows.parameters(tombstones, source)],
  };
}
