// A Parquet sink through restores of its hub. test/interop/restore.ts runs the same scenarios with PostgreSQL.
import { it, onTestFinished } from 'vitest';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { rowsOf } from '../../../helpers/parquet-files.ts';
import { Hubs, RESTORE_SCENARIOS } from '../../../helpers/sink-restores.ts';

it.each(Object.entries(RESTORE_SCENARIOS))('%s', async (_title, scenario) => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  await using hubs = new Hubs({
    keys: { url: `file://${path}` },
    column: { type: 'int64' },
    values: async () => (await rowsOf(path, 'plant')).map(({ n }) => Number(n)),
  });
  await hubs.start('original');
  await scenario(hubs);
});
