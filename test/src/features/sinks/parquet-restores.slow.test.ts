// A Parquet sink through restores of its hub. parquet-restores.long.test.ts runs the other scenarios.
import { it } from 'vitest';
import { RESTORE_SCENARIOS } from '../../../helpers/sink-restores.ts';
import { runWithParquet } from './parquet-restores.ts';

it.each(Object.entries(RESTORE_SCENARIOS).slice(0, 1))('%s', (_title, scenario) => runWithParquet(scenario));
