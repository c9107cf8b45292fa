// Clients and a database that outlive a restore of the hub.
import { deepEqual } from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Child, run } from '../helpers/child.ts';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { Hubs, RESTORE_SCENARIOS } from '../helpers/sink-restores.ts';
import { until } from '../helpers/wait.ts';
import { withDedicatedHub } from './dedicated-hub.ts';
import { postgresCase } from './postgres-case.ts';
import type { PostgresServer } from './postgres-server.ts';
import { kafkaPythonInterpreter } from './python.ts';

const SCRIPT = join(import.meta.dirname, 'clients', 'python-restore.py');
const polylog = (...args: string[]) => run(process.execPath, [OWN_PROGRAM, ...args]);

const runningClients = postgresCase(
  'and running librdkafka clients get every new record after a restore',
  (server, keys) => {
    const sink = Object.entries({ ...keys, name: 'rows', topics: ['orders'], retry_delay_max: '200ms' });
    const toml = `[[sink]]\n${sink.map(([key, value]) => `${key} = ${JSON.stringify(value)}\n`).join('')}`;
    const untilRows = (count: number) =>
      until(`${count} rows`, async () =>
        deepEqual(await server.query('SELECT count(*) FROM readings'), [[`${count}`]]),
      );
    return withDedicatedHub(toml, async ({ directory, kafkaPort, adminPort, restart }) => {
      const [archive, data] = [join(directory, 'hub.tar'), join(directory, 'data')];
      const client = new Child(kafkaPythonInterpreter(), [SCRIPT, `${kafkaPort}`, 'orders', directory], {
        timeoutMs: 180_000,
      });
      const step = (name: string) => {
        writeFileSync(join(directory, name), '');
        return client.waitFor(new RegExp(`did: ${name}`));
      };
      await step('kept');
      await polylog('backup', archive, '--admin', `http://127.0.0.1:${adminPort}`);
      await restart();
      await step('lost');
      await untilRows(70);
      await restart(async () => {
        // The sink cannot open its cursors until the next restart.
        await server.query('ALTER TABLE polylog_sink_cursors RENAME next_offset TO hidden');
        rmSync(data, { recursive: true });
        await polylog('restore', archive, data);
      });
      await step('new');
      await restart(() => server.query('ALTER TABLE polylog_sink_cursors RENAME hidden TO next_offset'));
      await untilRows(150);
    });
  },
  ['python-kafka'],
);

function withHubs(name: string, scenario: (hubs: Hubs, server: PostgresServer) => Promise<void>) {
  return postgresCase(`and restores: ${name}`, async (server, keys) => {
    await server.query('CREATE TABLE readings (n bigint)');
    await using hubs = new Hubs({
      keys,
      values: async () => (await server.query('SELECT n FROM readings')).map(Number),
    });
    await hubs.start('original');
    await scenario(hubs, server);
  });
}

const oldCursors = withHubs(
  'keeps the cursors of a hub that release 0.11.0 restored',
  async (hubs, server) => {
    await hubs.write(1);
    await hubs.backUp('backup');
    await hubs.restore('backup', 'copy');
    await hubs.write(2);
    await hubs.backUp('of-copy');
    await hubs.write(3);
    const deleteDetails = () => server.query(`DELETE FROM polylog_sink_cursors WHERE topic <> 'plant'`);
    await deleteDetails();
    await hubs.start('copy');
    await hubs.write(4);
    await deleteDetails();
    await hubs.restore('of-copy', 'copy-of-copy');
    await hubs.write(5);
    await hubs.expectValues([1, 2, 3, 4, 5]);
  },
);

const afterGoingBack = withHubs(
  'keeps the offset if release 0.11.0 has restored the hub after this release did',
  async (hubs, server) => {
    await hubs.write(1);
    await hubs.backUp('backup');
    await hubs.restore('backup', 'copy');
    await hubs.write(2);
    await hubs.backUp('of-copy');
    const [details] = await server.query(
      `SELECT writer, topic FROM polylog_sink_cursors WHERE topic <> 'plant'`,
    );
    await hubs.restore('of-copy', 'copy-of-copy');
    await hubs.write(3);
    // That release leaves the second row as it is.
    await server.query(
      `UPDATE polylog_sink_cursors SET writer = $1, topic = $2 WHERE topic <> 'plant'`,
      details,
    );
    await hubs.start('copy-of-copy');
    await hubs.write(4);
    await hubs.expectValues([1, 2, 3, 4]);
  },
);

export const restoreCases = [
  runningClients,
  oldCursors,
  afterGoingBack,
  ...Object.entries(RESTORE_SCENARIOS).map(([name, run]) => withHubs(name, run)),
];
