// A Parquet sink through restores of its hub. parquet-restores.slow.test.ts runs the first scenario.
import { it } from 'vitest';
import { RESTORE_SCENARIOS } from '../../../helpers/sink-restores.ts';
import { runWithParquet } from './parquet-restores.ts';

it.each(Object.entries(RESTORE_SCENARIOS).slice(1))('%s', (_title, scenario) => runWithParquet(scenario));
