// The PostgreSQL writer, which stores each record exactly once.
//
// One transaction moves the partition's cursor and stores the rows. It changes nothing unless the cursor still has the
// offset and the writer token that this writer last stored. Opening a partition replaces the token, after waiting for
// the row lock of any write in progress.
import { randomUUID } from 'node:crypto';
import type { PostgresTarget, SinkTestRecord } from '../../../../protocols/port/index.ts';
import type { Cursor } from '../cursor-table.ts';
import { claimPosition, movePosition, type Position, toCursor } from '../position.ts';
import {
  type PartitionWriter,
  partitionId,
  RecordRejected,
  type SinkRecord,
  type SinkWriter,
  type SourcePartition,
  type TargetCursors,
  TargetOutage,
  type WriteOutcome,
  type WriterContext,
  WriterFenced,
} from '../writer.ts';
import { ConnectionPool } from './connection-pool.ts';
import { PostgresConnection } from './postgres-connection.ts';
import { isRefusal, toOutage, toRejection } from './postgres-errors.ts';
import { detailsOf, fenceWriters, selectPosition, toPosition } from './postgres-positions.ts';
import {
  checkStatements,
  commitStatements,
  cursorCheck,
  previewStatement,
  type Tables,
  trialStatements,
} from './postgres-statements.ts';
import { checkTables, ensureTables, plannedTables } from './postgres-tables.ts';
import type { Rows } from './postgres-transaction.ts';

/** After this time the tables are looked up again, to follow an ALTER TABLE. */
const TABLES_AGE_MAX_MS = 10_000;
/** Violations of a unique or an exclusion constraint. */
const DUPLICATE_ROW = /^23(?:505|P01)$/;

export class PostgresWriter implements SinkWriter {
  readonly usesKeyFields: boolean;
  readonly replacesRows: boolean;
  readonly usesMqttTopic = true;
  readonly cursors: TargetCursors = {
    read: (signal) =>
      this.#use(signal, async (connection) => this.#readCursors(connection, await this.#tables(connection))),
  };
  readonly #context: WriterContext;
  readonly #target: PostgresTarget;
  readonly #pool: ConnectionPool<PostgresConnection>;
  #cached: { readonly tables: Tables; readonly atMs: number } | undefined;

  constructor(context: WriterContext, target: PostgresTarget) {
    this.#context = context;
    this.#target = target;
    this.replacesRows = target.upsert.length > 0;
    this.usesKeyFields = target.columns.some(({ from }) => from.part === 'key' && from.path.length > 0);
    const onChange = (): void => {
      this.#cached = undefined;
      this.cursors.onConnectionChange?.();
    };
    this.#pool = new ConnectionPool(() => new PostgresConnection(context.sink, target, onChange));
  }

  async open(
    source: SourcePartition,
    signal: AbortSignal,
    cursor: Cursor = { offset: 0 },
  ): Promise<PartitionWriter> {
    const [sink, token] = [this.#context.sink.name, randomUUID()];
    const claim = (stored: Position) => claimPosition(stored, this.#context, source, cursor);
    // A hub that is refused must not fence the one that writes.
    claim((await this.#readPosition(source, cursor, undefined, signal)).position);
    let { position, details } = await this.#readPosition(source, cursor, token, signal);
    const commit = async (
      records: readonly SinkRecord[],
      next: Position,
      nextDetails: string | undefined,
      signal: AbortSignal,
    ) => {
      const move = {
        sink,
        token,
        offset: position.offset,
        nextOffset: next.offset,
        details: nextDetails === details ? undefined : nextDetails,
      };
      const { results, outcome } = await this.#store(records, signal, (connection, tables) =>
        connection.transact(commitStatements(tables, source, records, move)),
      );
      if (results.at(-1)!.length === 0)
        throw new WriterFenced(
          `The cursor of ${source.topic}:${source.partition} was changed by another writer.`,
        );
      [position, details] = [next, nextDetails];
      return outcome;
    };
    const own = claim(position);
    if (detailsOf(own) !== details) await commit([], own, detailsOf(own), signal);
    // A move to this offset or a higher one removes nothing from the details.
    let detailsEnd = Number.POSITIVE_INFINITY;
    const moveTo = async (
      offset: number,
      records: readonly SinkRecord[],
      { rejected = [], resent = [] }: { rejected?: number[]; resent?: number[] },
      signal: AbortSignal,
    ) => {
      if (offset >= detailsEnd && rejected.length + resent.length === 0)
        return commit(records, { ...position, offset }, details, signal);
      const next = movePosition(position, offset, { rejected, resent });
      const outcome = await commit(records, next, detailsOf(next), signal);
      detailsEnd = offset;
      return outcome;
    };
    const rejected: number[] = [];
    return {
      cursor: {
        ...toCursor(own),
        store: async (offset, signal) =>
          void (await moveTo(offset, [], { rejected: rejected.splice(0) }, signal)),
      },
      giveUp: (offset) => void rejected.push(offset),
      write: ({ records, nextOffset, isResent }, signal) => {
        const resent = isResent ? records.map(({ offset }) => offset) : [];
        return moveTo(nextOffset, records.map(this.#toChange), { resent }, signal);
      },
      rehearse: async (batch, signal) => {
        const records = batch.records.map(this.#toChange);
        const { outcome } = await this.#store(records, signal, (connection, tables) =>
          connection.transact(trialStatements(tables, source, records), 'ROLLBACK'),
        );
        return outcome;
      },
    };
  }

  test(signal: AbortSignal): Promise<string> {
    return this.#use(signal, async (connection) => {
      const { rows } = await connection.client.query<{ version: string; isReadOnly: boolean }>(
        `SELECT split_part(current_setting('server_version'), ' ', 1) AS version,
          current_setting('transaction_read_only')::boolean AS "isReadOnly"`,
      );
      const { version, isReadOnly } = rows[0]!;
      if (isReadOnly) throw new TargetOutage('The database is read-only. Point url at the primary.');
      const connected = `Connected to PostgreSQL ${version}. Table ${this.#target.table}`;
      const tables = await checkTables(connection, this.#target);
      await connection.transact(tables === undefined ? [] : checkStatements(tables), 'ROLLBACK');
      return tables === undefined
        ? `${connected} will be created.`
        : `${connected} accepts the sink's columns.`;
    });
  }

  async preview(
    source: SourcePartition,
    stored: SinkRecord,
    signal: AbortSignal,
  ): Promise<SinkTestRecord['rows']> {
    const record = this.#toChange(stored);
    const result = await this.#use(signal, async (connection) => {
      const { tables, setup, hasCursors } = await plannedTables(connection, this.#target);
      try {
        const select = previewStatement(tables, source, record);
        const trial = [...setup, ...trialStatements(tables, source, [record]), select];
        const results = await connection.transact(trial, 'ROLLBACK').catch(async (error: unknown) => {
          // The duplicate of a record that the sink has written is its own row.
          if (!isRefusal(error) || !DUPLICATE_ROW.test(error.code ?? '') || !hasCursors) throw error;
          const cursors = await this.#readCursors(connection, tables);
          if ((cursors.get(partitionId(source)) ?? 0) <= record.offset) throw error;
          return connection.transact([select], 'ROLLBACK');
        });
        if (!tables.rows.hasRows(record)) return [];
        const { columns } = tables.rows;
        return results
          .at(-1)!
          .map((row) => Object.fromEntries(columns.map((name, index) => [name, row[index] ?? null])));
      } catch (error) {
        if (error instanceof RecordRejected) return error;
        if (isRefusal(error)) return toRejection(error, record.offset);
        throw error;
      }
    });
    if (result instanceof RecordRejected) throw result;
    return result;
  }

  async close(): Promise<void> {
    this.#pool.close();
  }

  /** MQTT has no null payload. It deletes a topic's state with an empty retained message, so `upsert` does too. */
  readonly #toChange = (record: SinkRecord): SinkRecord => {
    const { value, headers, attributes, decoded } = record;
    if (this.#target.upsert.length === 0 || value?.length !== 0) return record;
    const retain = [...headers, ...attributes].findLast(({ name }) => name === 'mqtt.retain');
    if (retain?.value?.toString() !== '1') return record;
    return { ...record, value: null, decoded: decoded && (decoded.key ? { key: decoded.key } : {}) };
  };

  async #store(
    records: readonly SinkRecord[],
    signal: AbortSignal,
    run: (connection: PostgresConnection, tables: Tables) => Promise<Rows[]>,
  ): Promise<{ results: Rows[]; outcome: WriteOutcome }> {
    // A rejection is returned, because it leaves the connection usable.
    const attempt = async (connection: PostgresConnection, tables: Tables) => {
      try {
        const results = await run(connection, tables);
        return { results, outcome: { isEmpty: !tables.rows.surelyStoresRow(records) } };
      } catch (error) {
        if (error instanceof RecordRejected) return error;
        if (records.length === 0 || !isRefusal(error)) throw error;
        return toRejection(error, records.length === 1 ? records[0]!.offset : undefined);
      }
    };
    const result = await this.#use(signal, async (connection) => {
      const tables = await this.#tables(connection);
      const first = await attempt(connection, tables);
      if (!(first instanceof RecordRejected) || records.length > 1) return first;
      // The column may have been given a wider type since the lookup.
      this.#cached = undefined;
      const current = await this.#tables(connection);
      // An error that needs no record is an outage, whose message everyone may see.
      const checks = checkStatements(current);
      await connection.transact([...checks, cursorCheck(current)], 'ROLLBACK');
      return checks[0]!.text === checkStatements(tables)[0]!.text ? first : attempt(connection, current);
    });
    if (result instanceof RecordRejected) throw result;
    return result;
  }

  /** @param token if given, it first fences all earlier writers */
  #readPosition(source: SourcePartition, cursor: Cursor, token: string | undefined, signal: AbortSignal) {
    const sink = this.#context.sink.name;
    return this.#use(signal, async (connection) => {
      const { cursors } = await this.#tables(connection);
      const fence = token === undefined ? [] : fenceWriters(cursors, sink, source, token);
      const results = await connection.transact([...fence, selectPosition(cursors, sink, source)]);
      return toPosition(results.at(-1)!, cursor);
    });
  }

  async #readCursors(connection: PostgresConnection, { cursors }: Tables): Promise<Map<string, number>> {
    const text = `SELECT topic_id, partition, next_offset FROM ${cursors} WHERE sink = $1 AND next_offset IS NOT NULL`;
    const [rows] = await connection.transact([{ text, values: [this.#context.sink.name] }]);
    return new Map(
      rows!.map(([topicId, partition, offset]) => [
        partitionId({ topicId: topicId!, partition: Number(partition) }),
        Number(offset),
      ]),
    );
  }

  async #tables(connection: PostgresConnection): Promise<Tables> {
    const atMs = this.#context.clock.monotonic();
    if (this.#cached !== undefined && atMs - this.#cached.atMs < TABLES_AGE_MAX_MS)
      return this.#cached.tables;
    const tables = await ensureTables(connection, this.#target);
    this.#cached = { tables, atMs };
    return tables;
  }

  async #use<Result>(
    signal: AbortSignal,
    work: (connection: PostgresConnection) => Promise<Result>,
  ): Promise<Result> {
    try {
      return await this.#pool.use(signal, work);
    } catch (error) {
      this.#cached = undefined;
      throw toOutage(error);
    }
  }
}
