// The state that all replicas of a node share.
import type { Semaphore } from '../../../storage/base/semaphore.ts';
import type { ReplicaCheckpoint } from '../../../storage/replica/index.ts';
import { liveKey } from '../metadata/records.ts';
import { SILENCE_MAX_MS } from './limits.ts';
import type { RecordWriter } from './record-writer.ts';
import type { Repairs } from './repairs.ts';
import type { ReplicaHost } from './replica-host.ts';

export interface ReplicationContext {
  readonly host: ReplicaHost;
  readonly records: RecordWriter;
  readonly checkpoint: ReplicaCheckpoint;
  readonly logChanges: Semaphore;
  readonly repairs: Repairs;
  /** Leaders with something outstanding. Idle ones get no ticks. */
  readonly ticking: Set<{ tick(): void }>;
  readonly counters: Record<
    'isrShrinks' | 'isrExpansions' | 'sentBytes' | 'receivedBytes' | 'truncations' | 'resets',
    number
  >;
}

/** The node's broker epoch, or undefined if it may not be in an ISR because it is evicted, silent or draining. */
export function healthyBrokerEpoch(host: ReplicaHost, nodeId: number): number | undefined {
  if (host.silenceMs(nodeId) >= SILENCE_MAX_MS || host.isDraining(nodeId)) return undefined;
  return host.metadata.cached(liveKey(nodeId))?.revision;
}
