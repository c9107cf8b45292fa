// The parts that all of a node's shared-volume partitions use.
import type { Semaphore } from '../../../storage/base/semaphore.ts';
import type { SharedVolume } from '../../../storage/volume/index.ts';
import type { RecordWriter } from '../replication/record-writer.ts';
import type { ReplicaHost } from '../replication/replica-host.ts';

export interface VolumeContext {
  readonly host: ReplicaHost;
  readonly volume: SharedVolume;
  readonly records: RecordWriter;
  /** Limits the logs that are being recovered. */
  readonly recoveries: Semaphore;
  /** Limits the partitions that are being copied to another pool volume. */
  readonly moves: Semaphore;
  /** Recoveries that have timed out and are still in flight. */
  readonly hungRecoveries: Set<Promise<void>>;
  readonly counters: { takeovers: number; resignations: number };
  /** Any of them can succeed this node. */
  liveNodeIds: readonly number[];
}
