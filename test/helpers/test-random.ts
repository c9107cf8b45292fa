import { onTestFailed } from 'vitest';
import { SeededRandom } from '../simulation/random.ts';
import { REPEAT_HINT, RUN_SEED } from './run-seed.ts';

/** Random choices for the current test, which prints their seed if it fails or times out. */
export function testRandom(): SeededRandom {
  onTestFailed(() => console.error(REPEAT_HINT));
  return new SeededRandom(RUN_SEED);
}
