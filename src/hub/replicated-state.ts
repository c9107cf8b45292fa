// Keeps a partition of a state table loaded exactly while this node leads it.
import type { Clock, Logger, Timer } from '../../protocols/port/index.ts';
import type { PartitionLog, StateLog, StateTable, StorageError } from '../../storage/index.ts';
import type { Leadership } from './leadership.ts';
import type { HubPartition } from './partition.ts';

const RELOAD_DELAY_MS = 1000;

/** Returns a function that stops following the partition's leadership. */
export function followLeadership(
  table: StateTable,
  handle: HubPartition,
  clock: Clock,
  log: Logger,
): () => void {
  const { partition } = handle;
  let loadedFor: Leadership | undefined;
  let reloadTimer: Timer | undefined;
  const load = (): void => {
    const stateLog = replicatedStateLog(handle.log!, (error) => {
      // On a shared volume, a takeover can close the log before this node learns of the election.
      if (error.code !== 'closed') log.error('state-not-loaded', { table: handle.name, error });
      reloadTimer = clock.setTimer(RELOAD_DELAY_MS, load);
    });
    table.loadReplicated(partition, stateLog);
  };
  const update = (): void => {
    // A write that failed locally may still commit on other replicas, so the state in memory is no longer reliable.
    const leadership = handle.log?.failed === undefined ? handle.leadership : undefined;
    if (leadership === loadedFor) {
      table.advance(partition);
      return;
    }
    loadedFor = leadership;
    reloadTimer?.cancel();
    table.unload(partition);
    if (leadership !== undefined) load();
  };
  const stopListening = handle.onAdvance(update);
  update();
  return () => {
    stopListening();
    reloadTimer?.cancel();
  };
}

/** Each load gets its own object, by which the table recognises reads that belong to an earlier one. */
function replicatedStateLog(log: PartitionLog, onFailed: (error: StorageError) => void): StateLog {
  return {
    get logStartOffset() {
      return log.logStartOffset;
    },
    get highWatermark() {
      return log.highWatermark;
    },
    append: (options, fill) => log.append(options, fill),
    read: (offset, maxBytes, upTo) => log.read(offset, maxBytes, upTo),
    replicated: { loadEndOffset: log.logEndOffset, onFailed },
  };
}
