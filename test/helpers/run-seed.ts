// The seed of tests that make other choices in each run. POLYLOG_TEST_SEED repeats a run.
import { randomInt } from 'node:crypto';

export const RUN_SEED = Number(process.env['POLYLOG_TEST_SEED'] ?? randomInt(2 ** 31));
if (!Number.isSafeInteger(RUN_SEED)) throw new Error('POLYLOG_TEST_SEED must be an integer');

export const REPEAT_HINT = `Repeat with POLYLOG_TEST_SEED=${RUN_SEED}`;
