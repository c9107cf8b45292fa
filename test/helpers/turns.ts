// Waits for event-loop iterations, for tests that need pending callbacks to run.
import { nextTurn } from '../../storage/base/event-loop.ts';

export async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn++) await nextTurn();
}
