// The PostgreSQL sink's connections: libpq's URLs, a failover to a standby, and PgBouncer. Every address belongs to a
// server that the case has started.
import { deepEqual, match, ok, rejects } from 'node:assert/strict';
import pg from 'pg';
import { addressOf, LOOPBACK } from '../helpers/ports.ts';
import { sinkRecord, testTarget, writeOnce } from '../helpers/sink-writer.ts';
import { until } from '../helpers/wait.ts';
import type { InteropCase } from './case.ts';
import { columnsOf, postgresCase } from './postgres-case.ts';
import { POSTGRES_PASSWORD, POSTGRES_USER, startPgBouncer, startPostgres } from './postgres-server.ts';
import { withSinkHub } from './sink-hub.ts';

const numbered = (from: number, to: number) =>
  Array.from({ length: to - from }, (_none, index) => ({ value: `${from + index}` }));

const urls = postgresCase("connects with libpq's URLs", async (server, keys) => {
  await server.query(`CREATE TABLE readings (n integer, application text DEFAULT current_setting('application_name'), is_tls boolean);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
      AS 'BEGIN SELECT ssl INTO NEW.is_tls FROM pg_stat_ssl WHERE pid = pg_backend_pid(); RETURN NEW; END';
    CREATE TRIGGER note BEFORE INSERT ON readings FOR EACH ROW EXECUTE FUNCTION note()`);
  const connect = async (url: string) => {
    await writeOnce({ ...keys, url, columns: columnsOf({ n: 'value' }) }, [sinkRecord(0, '1')]);
    return (await server.query('DELETE FROM readings RETURNING is_tls, application'))[0]!;
  };
  const { url, port, socketDirectory, caFile } = server;
  const expectTls = async (url: string, isTls: string) =>
    deepEqual([url, (await connect(url))[0]], [url, isTls]);
  await expectTls(`${url}?sslmode=prefer`, 't');
  await expectTls(`${url}?sslmode=disable`, 'f');
  await expectTls(`${url}?sslmode=allow`, 'f');
  await expectTls(`${url}?channel_binding=require`, 't');
  await expectTls(`${url}?sslmode=verify-full&sslrootcert=${caFile}&channel_binding=require`, 't');
  await expectTls(`postgres:///postgres?host=${socketDirectory}&port=${port}&user=hub&sslmode=prefer`, 'f');
  await expectTls(`postgres://hub@${encodeURIComponent(socketDirectory)}:${port}/postgres`, 'f');
  deepEqual(await connect(url), ['t', 'polylog sink out']);
  deepEqual(await connect(`${url}?application_name=plant%201&connect_timeout=30`), ['t', 'plant 1']);

  const [[rules]] = (await server.query('SHOW hba_file')) as [[string]];
  const admin = await server.connect();
  const setRule = async (rule: string, check: () => Promise<unknown>): Promise<void> => {
    await admin.query(`COPY (SELECT '${rule}') TO '${rules}'; SELECT pg_reload_conf()`);
    await until(`the server applies "${rule}"`, check, 20_000);
  };
  const test = (query: string) => testTarget({ ...keys, url: `${url}?${query}`, table: 'other' });
  try {
    for (const method of ['password', 'trust']) {
      await setRule('host all all all reject', () => rejects(test('sslmode=prefer'), /rejects connection/));
      await setRule(`host all all all ${method}`, () => test('sslmode=prefer'));
      await rejects(test('channel_binding=require'), /does not offer SCRAM-SHA-256-PLUS/);
    }
    await setRule('hostssl all all all scram-sha-256', () =>
      rejects(test('sslmode=disable'), /no encryption/),
    );
    match(await test('sslmode=allow'), /^Connected/);
    await setRule('hostnossl all all all scram-sha-256', () => test('sslmode=disable'));
    match(await test('sslmode=prefer'), /^Connected/);
    await rejects(test('channel_binding=require'), /does not offer SCRAM-SHA-256-PLUS/);
  } finally {
    await admin.end();
  }
});

const failover = postgresCase('sends a promoted standby the rows that it lacks', async (primary, keys) => {
  const counts =
    'SELECT topic, count(*), count(DISTINCT "offset") FROM readings GROUP BY topic ORDER BY topic';
  const sink = { ...keys, name: 'out', topics: ['*'], retry_delay_max: '200ms' };
  await withSinkHub({ sink: [sink] }, async (hub) => {
    await hub.produce('early', numbered(0, 5));
    await hub.untilView({ written: 5 });
    const { sinceMs } = await hub.view();
    const standby = await startPostgres(primary);
    try {
      // The standby comes first, so the sink must pass over it until it is promoted.
      const url = `postgres://hub@${addressOf(standby.port)},${addressOf(primary.port)}/postgres`;
      await hub.reload({ sink: [{ ...sink, url }] });
      await until('the sink has restarted', async () => ok((await hub.view()).sinceMs > sinceMs));
      for (const topic of ['early', 'idle', 'late']) await hub.produce(topic, numbered(0, 10));
      await hub.untilView({ written: 35 });

      await primary.crash();
      await hub.untilView({ state: 'retrying' });
      match((await hub.view()).error!, /read-only.*ECONNREFUSED|terminat|ECONNRESET/);
      await hub.produce('late', numbered(10, 20));
      await standby.query('SELECT pg_promote()');
      await hub.untilView({ state: 'running', written: 75, lag: 0 });
      deepEqual(await standby.query(counts), [
        ['early', '15', '15'],
        ['idle', '10', '10'],
        ['late', '20', '20'],
      ]);
    } finally {
      await standby.stop();
    }
  });
});

const pgBouncer = postgresCase(
  'leaves no setting behind in PgBouncer, and notices a restore through it',
  async (server, keys) => {
    await server.query("ALTER DATABASE postgres SET default_transaction_isolation = 'repeatable read'");
    const bouncer = await startPgBouncer(server);
    const account = { user: POSTGRES_USER, password: POSTGRES_PASSWORD, database: 'postgres' };
    const other = new pg.Client({ host: LOOPBACK, port: bouncer.port, ssl: false, ...account });
    const session = async () =>
      (await other.query('SELECT pg_backend_pid(), name, setting FROM pg_settings ORDER BY name')).rows;
    const url = `postgres://hub@${addressOf(bouncer.port)}/postgres?sslmode=prefer`;
    const sink = {
      ...keys,
      url,
      name: 'out',
      topics: ['plant'],
      time_zone: 'Asia/Tokyo',
      columns: columnsOf({ n: 'value' }),
    };
    try {
      await other.connect();
      await other.query('CREATE TABLE readings (n integer)');
      const before = await session();
      await withSinkHub({ sink: [sink] }, async (hub) => {
        await hub.produce('plant', [...numbered(0, 5), { value: 'bad' }, ...numbered(5, 10)]);
        await hub.untilView({ written: 10, skipped: 1, failures: 0 });
        deepEqual(await session(), before);
        // The sink's connections stay open, so only its periodic check can notice this.
        await server.query('TRUNCATE readings, polylog_sink_cursors');
        await hub.untilView({ written: 20, lag: 0 });
        deepEqual(await server.query('SELECT count(*), sum(n) FROM readings'), [['10', '45']]);
      });
      const changes = [null, '1'].map((value, offset) =>
        sinkRecord(offset, value, { key: Buffer.from('a') }),
      );
      await writeOnce({ ...keys, url, table: 'latest', upsert: ['key'] }, changes);
      deepEqual(await server.query('SELECT key, value FROM latest'), [['a', '1']]);
    } finally {
      await other.end();
      await bouncer.stop();
    }
  },
  ['pgbouncer'],
);

export const postgresConnectionCases: readonly InteropCase[] = [urls, failover, pgBouncer];
