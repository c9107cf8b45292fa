// The PostgreSQL writer, which stores each record exactly once.
//
// One statement moves the partition's cursor and inserts the rows, so both commit together, and a hub that dies leaves
// no transaction open. It changes nothing unless the cursor still has the offset and the writer token that this writer
// last stored. Opening a partition replaces the token, after waiting for the row lock of any write in progress.
import { randomUUID } from 'node:crypto';
import pg from 'pg';
import type { PostgresTarget } from '../../port/index.ts';
import {
  type PartitionWriter,
  RecordRejected,
  type SinkRecord,
  type SinkWriter,
  type SourcePartition,
  TargetOutage,
  type WriterContext,
  WriterFenced,
} from '../writer.ts';
import { ConnectionPool, describeFailure } from './connection-pool.ts';
import { PostgresConnection } from './postgres-connection.ts';
import { checkTables, ensureTables, type Tables } from './postgres-tables.ts';

/** After this time the tables are looked up again, to follow an ALTER TABLE. */
const TABLES_AGE_MAX_MS = 10_000;
/** PostgreSQL quotes a rejected value in full. */
const MESSAGE_LENGTH_MAX = 300;
const CURSOR_PARAMETERS = 6;

/** SQLSTATEs that a row can cause: data exceptions, constraints, check options, size limits and RAISE in a trigger. */
const ROW_ERROR = /^(?:22|23|44|54|P0001)/;
const SEQUENCE_EXHAUSTED = '2200H';
const NOT_NULL_VIOLATION = '23502';
const CHECK_VIOLATION = '23514';

interface Cursor {
  readonly source: SourcePartition;
  readonly token: string;
  offset: number | undefined;
}

export class PostgresWriter implements SinkWriter {
  readonly #context: WriterContext;
  readonly #target: PostgresTarget;
  readonly #pool: ConnectionPool<PostgresConnection>;
  #cached: { readonly tables: Tables; readonly atMs: number } | undefined;

  constructor(context: WriterContext, target: PostgresTarget) {
    this.#context = context;
    this.#target = target;
    this.#pool = new ConnectionPool(() => new PostgresConnection(context.sink, target));
  }

  async open(source: SourcePartition, signal: AbortSignal): Promise<PartitionWriter> {
    const token = randomUUID();
    const { rows } = await this.#use(signal, async (client) =>
      client.query<{ next_offset: string | null }>(
        `INSERT INTO ${(await this.#tables(client)).cursors} (sink, topic_id, partition, writer, topic)
          VALUES ($1, $2, $3, $4, $5)
          ON CONFLICT (sink, topic_id, partition) DO UPDATE SET writer = excluded.writer RETURNING next_offset`,
        [this.#context.sink.name, source.topicId, source.partition, token, source.topic],
      ),
    );
    const stored = rows[0]!.next_offset;
    const cursor: Cursor = { source, token, offset: stored === null ? undefined : Number(stored) };
    return {
      cursor: { offset: cursor.offset, store: (offset, signal) => this.#write(cursor, [], offset, signal) },
      write: ({ records, nextOffset }, signal) => this.#write(cursor, records, nextOffset, signal),
    };
  }

  test(signal: AbortSignal): Promise<string> {
    return this.#use(signal, async (client) => {
      const { rows } = await client.query<{ version: string; isReadOnly: boolean }>(
        `SELECT split_part(current_setting('server_version'), ' ', 1) AS version,
          current_setting('transaction_read_only')::boolean AS "isReadOnly"`,
      );
      const { version, isReadOnly } = rows[0]!;
      if (isReadOnly) throw new TargetOutage('The database is read-only. Point url at the primary.');
      const connected = `Connected to PostgreSQL ${version}. Table ${this.#target.table}`;
      const tables = await checkTables(client, this.#target);
      if (tables === undefined) return `${connected} will be created.`;
      // EXPLAIN checks the types and privileges without running a trigger.
      const noRows = tables.insert.parameters([], { topic: '', topicId: '', partition: 0 });
      await client.query(`EXPLAIN ${tables.insert.sql(tables.records, 1)}`, noRows);
      return `${connected} accepts the sink's columns.`;
    });
  }

  async close(): Promise<void> {
    this.#pool.close();
  }

  async #write(
    cursor: Cursor,
    records: readonly SinkRecord[],
    nextOffset: number,
    signal: AbortSignal,
  ): Promise<void> {
    const refusal = await this.#use(signal, async (client) => {
      const tables = await this.#tables(client);
      const first = await this.#commit(client, tables, cursor, records, nextOffset);
      if (!(first instanceof RecordRejected) || records.length === 0) return first;
      // The column may have been given a wider type since the lookup.
      this.#cached = undefined;
      const current = await this.#tables(client);
      if (statementOf(current, true) === statementOf(tables, true)) return first;
      return this.#commit(client, current, cursor, records, nextOffset);
    });
    if (refusal !== undefined) throw refusal;
    cursor.offset = nextOffset;
  }

  /** Returns the failures that leave the connection usable, and throws the others. */
  async #commit(
    client: pg.Client,
    tables: Tables,
    { source, token, offset }: Cursor,
    records: readonly SinkRecord[],
    nextOffset: number,
  ): Promise<RecordRejected | WriterFenced | undefined> {
    const hasRecords = records.length > 0;
    try {
      const { rowCount } = await client.query(statementOf(tables, hasRecords), [
        ...[this.#context.sink.name, source.topicId, source.partition, token, offset, nextOffset],
        ...(hasRecords ? tables.insert.parameters(records, source) : []),
      ]);
      if (rowCount === 1) return undefined;
      return new WriterFenced(
        `The cursor of ${source.topic}:${source.partition} was changed by another writer.`,
      );
    } catch (error) {
      if (error instanceof RecordRejected) return error;
      if (!hasRecords || !isCausedByRow(error, tables)) throw error;
      return new RecordRejected(describe(error), records.length === 1 ? records[0]!.offset : undefined);
    }
  }

  async #tables(client: pg.Client): Promise<Tables> {
    const atMs = this.#context.clock.monotonic();
    if (this.#cached !== undefined && atMs - this.#cached.atMs < TABLES_AGE_MAX_MS)
      return this.#cached.tables;
    const tables = await ensureTables(client, this.#target);
    this.#cached = { tables, atMs };
    return tables;
  }

  async #use<Result>(signal: AbortSignal, work: (client: pg.Client) => Promise<Result>): Promise<Result> {
    try {
      return await this.#pool.use(signal, ({ client }) => work(client));
    } catch (error) {
      this.#cached = undefined;
      throw error instanceof TargetOutage ? error : new TargetOutage(describe(error));
    }
  }
}

function statementOf({ records, cursors, insert }: Tables, hasRecords: boolean): string {
  const move = `UPDATE ${cursors} SET next_offset = $6
    WHERE sink = $1 AND topic_id = $2 AND partition = $3 AND writer = $4 AND next_offset IS NOT DISTINCT FROM $5`;
  if (!hasRecords) return move;
  return `WITH moved AS (${move} RETURNING 1),
    inserted AS (${insert.sql(records, CURSOR_PARAMETERS + 1)} WHERE EXISTS (SELECT FROM moved))
    SELECT FROM moved`;
}

/** Excludes the errors that mean that the table is not ready, which would otherwise discard every record. */
function isCausedByRow(error: unknown, { insert }: Tables): boolean {
  if (!(error instanceof pg.DatabaseError)) return false;
  const { code = '', column, constraint } = error;
  if (code === NOT_NULL_VIOLATION && column !== undefined) return insert.columns.includes(column);
  // Without a constraint, the partitioned table has no partition for the row.
  if (code === CHECK_VIOLATION) return constraint !== undefined;
  return code !== SEQUENCE_EXHAUSTED && ROW_ERROR.test(code);
}

function describe(error: unknown): string {
  if (!(error instanceof pg.DatabaseError)) return describeFailure(error);
  const { message, code } = error;
  return `${message.slice(0, MESSAGE_LENGTH_MAX)}${message.length > MESSAGE_LENGTH_MAX ? '…' : ''} (SQLSTATE ${code})`;
}
