// Runs the scenarios of a restore with a Parquet sink. test/interop/restore.ts runs them with PostgreSQL.
import { onTestFinished } from 'vitest';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { rowsOf } from '../../../helpers/parquet-files.ts';
import { Hubs } from '../../../helpers/sink-restores.ts';

export async function runWithParquet(scenario: (hubs: Hubs) => Promise<void>): Promise<void> {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  await using hubs = new Hubs({
    keys: { url: `file://${path}` },
    column: { type: 'int64' },
    values: async () => (await rowsOf(path, 'plant')).map(({ n }) => Number(n)),
  });
  await hubs.start('original');
  await scenario(hubs);
}
