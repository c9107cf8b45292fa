import { expect, it } from 'vitest';
import { PartitionState, RetryLater } from '../../../../protocols/mqtt/roaming/partition-state.ts';
import type { Hub, StateTable } from '../../../../protocols/port/index.ts';
import { StorageError } from '../../../../storage/index.ts';

function readFailingWith(error: StorageError) {
  const table = { read: () => Promise.reject(error) } as unknown as StateTable;
  return new PartitionState({ clock: { now: () => 0 } } as Hub, 0, () => table).readWill(0);
}

it('retries a read from a log that has closed, but reports a corrupt one', async () => {
  await expect(readFailingWith(new StorageError('closed', 'the epoch has ended'))).rejects.toThrow(
    RetryLater,
  );
  const corrupt = new StorageError('corrupt', 'bad checksum');
  await expect(readFailingWith(corrupt)).rejects.toBe(corrupt);
});
