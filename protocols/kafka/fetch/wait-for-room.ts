// Delays the read of an oversized batch while its owner has no room in the memory budget.
import { STALL_MS } from '../../../storage/base/client-buffers.ts';
import type { Clock } from '../../port/index.ts';

const RECHECK_MS = 20;

interface WaitingCall {
  readonly resources: { room(): number; hold(bytes: number): void };
  onCancel(listener: () => void): () => void;
}

/**
 * Charges `bytes` to the request once its owner has room. Returns false, with nothing charged, if the call is cancelled
 * or if there is still no room after STALL_MS.
 */
export async function holdWhenRoom(
  clock: Clock,
  { resources, onCancel }: WaitingCall,
  bytes: number,
): Promise<boolean> {
  const deadlineMs = clock.monotonic() + STALL_MS;
  let isCancelled = false;
  const unregister = onCancel(() => {
    isCancelled = true;
  });
  while (!isCancelled && resources.room() === 0 && clock.monotonic() < deadlineMs)
    await new Promise<void>((resolve) => clock.setTimer(RECHECK_MS, resolve));
  unregister();
  if (isCancelled || resources.room() === 0) return false;
  resources.hold(bytes);
  return true;
}
