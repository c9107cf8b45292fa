// Compares the cursors that a target stores with the copiers', on every new or lost connection and at intervals. After a
// failover or a restore of the target, a partition without new records would otherwise never send the missing ones.
import { errorText } from './error-text.ts';
import type { CopierContext, PartitionCopier } from './partition-copier.ts';
import { partitionId, type TargetCursors } from './writer.ts';

/** A connection pooler hides a failover, so connection events are not enough. */
const INTERVAL_MS = 10_000;
/** Cannot be a topic's name. */
const QUEUE = '/cursors';

/** Resolves when the sink stops. Never rejects. */
export async function watchCursors(
  context: CopierContext,
  cursors: TargetCursors,
  copiers: () => PartitionCopier[],
): Promise<void> {
  const { attempts, stopping, status, options } = context;
  let isDue = false;
  let wake: (() => void) | undefined;
  cursors.onConnectionChange = () => {
    isDue = true;
    wake?.();
  };
  const subscribe = (listener: () => void) => {
    wake = listener;
    return () => {
      wake = undefined;
    };
  };
  const compare = async (): Promise<void> => {
    isDue = false;
    // Taken before the read, so that a write in between cannot look like a loss.
    const expected = copiers().flatMap((copier) =>
      copier.storedOffset === undefined ? [] : [{ copier, offset: copier.storedOffset }],
    );
    if (expected.length === 0) return;
    const stored = await context.call((signal) => cursors.read(signal));
    for (const { copier, offset } of expected)
      if ((stored.get(partitionId(copier.partition)) ?? -1) < offset) copier.reopen();
  };
  for (let failures = 0; !stopping.isCancelled;) {
    if (failures === 0 && !isDue) await stopping.wait(INTERVAL_MS, subscribe);
    try {
      await attempts.run(compare, QUEUE);
      failures = 0;
      status.recover(cursors);
    } catch (error) {
      if (!stopping.isCancelled) status.fail(cursors, errorText(error, options.target));
      failures++;
    }
    // A partition that connects shows that an outage is over.
    await attempts.backOff(Math.max(1, failures), failures > 1 ? subscribe : undefined);
  }
}
