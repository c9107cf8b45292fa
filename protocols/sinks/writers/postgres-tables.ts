// Finds, checks and creates the two tables of a PostgreSQL sink: the configured one, and the cursors in its schema.
import pg from 'pg';
import type { PostgresTarget } from '../../port/index.ts';
import { TargetOutage } from '../writer.ts';
import { type ColumnType, DEFAULT_COLUMNS, Insert } from './postgres-insert.ts';

const CURSOR_TABLE = 'polylog_sink_cursors';
const CURSOR_COLUMNS = `
  sink text, topic_id text, partition integer, topic text NOT NULL, next_offset bigint, writer uuid NOT NULL,
  PRIMARY KEY (sink, topic_id, partition)`;

/** A domain is reported as its base type. A trigger might fill any column, so its table has no required ones. */
const DESCRIBE = `
  SELECT nspname AS schema, attname AS column, typcategory = 'A' AS "isArray",
    format_type(CASE WHEN typtype = 'd' THEN typbasetype ELSE atttypid END, -1) AS name,
    attnotnull AND NOT atthasdef AND attidentity = '' AND typdefault IS NULL AND NOT relhastriggers AS "isRequired"
  FROM pg_class
    JOIN pg_namespace ON pg_namespace.oid = relnamespace
    JOIN pg_attribute ON attrelid = pg_class.oid AND attnum > 0 AND NOT attisdropped
    JOIN pg_type ON pg_type.oid = atttypid
  WHERE pg_class.oid = to_regclass($1)`;

interface CatalogColumn extends ColumnType {
  readonly schema: string;
  readonly column: string;
  readonly isRequired: boolean;
}

export interface Tables {
  /** Both names are quoted. */
  readonly records: string;
  readonly cursors: string;
  readonly insert: Insert;
}

/** Creates the tables that are missing. If both exist, no CREATE privilege is needed. */
export async function ensureTables(client: pg.Client, target: PostgresTarget): Promise<Tables> {
  let tables = await findTables(client, target);
  if (tables === undefined) {
    const columns = Object.entries(DEFAULT_COLUMNS).map(([name, type]) => `"${name}" ${type}`);
    await createTable(client, quoteTable(target.table), columns.join(', '));
    tables = await findTables(client, target);
  }
  if (tables === undefined) throw new TargetOutage(`Table ${target.table} was dropped while it was created.`);
  if (!(await exists(client, tables.cursors))) await createTable(client, tables.cursors, CURSOR_COLUMNS);
  return tables;
}

/** Like {@link ensureTables}, but changes nothing. Returns undefined if the table would be created. */
export async function checkTables(client: pg.Client, target: PostgresTarget): Promise<Tables | undefined> {
  const tables = await findTables(client, target);
  if (tables !== undefined && (await exists(client, tables.cursors))) {
    await client.query(`EXPLAIN UPDATE ${tables.cursors} SET next_offset = next_offset`);
    return tables;
  }
  const missing = tables?.cursors ?? quoteTable(target.table);
  const { rows } = await client.query<{ isAllowed: boolean | null }>(
    `SELECT has_schema_privilege(CASE WHEN cardinality(name) = 2 THEN name[1] ELSE current_schema END, 'CREATE')
      AS "isAllowed" FROM parse_ident($1) AS name`,
    [missing],
  );
  if (rows[0]?.isAllowed !== true)
    throw new TargetOutage(`Table ${missing} does not exist, and the user lacks CREATE on its schema.`);
  return tables;
}

async function findTables(
  client: pg.Client,
  { table, columns }: PostgresTarget,
): Promise<Tables | undefined> {
  const records = quoteTable(table);
  const { rows } = await client.query<CatalogColumn>(DESCRIBE, [records]);
  if (rows[0] === undefined) {
    if (columns.length === 0) return undefined;
    throw new TargetOutage(`Table ${records} does not exist. With columns set, the sink does not create it.`);
  }
  const typeOf = (name: string): ColumnType => {
    const found = rows.find(({ column }) => column === name);
    if (found !== undefined) return found;
    throw new TargetOutage(
      `Table ${records} has no column "${name}". Add it, or list the table's columns in columns.`,
    );
  };
  const insert = columns.length === 0 ? Insert.ofDefaultColumns() : Insert.ofColumns(columns, typeOf);
  insert.columns.forEach(typeOf);
  const unfilled = rows.find(({ column, isRequired }) => isRequired && !insert.columns.includes(column));
  if (unfilled !== undefined)
    throw new TargetOutage(
      `Column "${unfilled.column}" of ${records} is NOT NULL. Give it a default, or list it in columns.`,
    );
  return { records, cursors: `${pg.escapeIdentifier(rows[0].schema)}.${CURSOR_TABLE}`, insert };
}

function quoteTable(name: string): string {
  return name.split('.').map(pg.escapeIdentifier).join('.');
}

async function exists(client: pg.Client, table: string): Promise<boolean> {
  const { rowCount } = await client.query('SELECT WHERE to_regclass($1) IS NOT NULL', [table]);
  return rowCount === 1;
}

/** Without the lock, one of two concurrent CREATE TABLE IF NOT EXISTS statements fails. */
async function createTable(client: pg.Client, table: string, columns: string): Promise<void> {
  await client.query(
    `SELECT pg_advisory_xact_lock(hashtext('${CURSOR_TABLE}')); CREATE TABLE IF NOT EXISTS ${table} (${columns})`,
  );
}
