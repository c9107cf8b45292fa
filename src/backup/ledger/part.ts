// The interface between the ledger's writer and the two copies that it maintains.
import type { Clock, MetaStore, Random } from '../../../storage/index.ts';
import type { Repository } from '../points/repository.ts';

export interface CopyEnvironment {
  readonly metaStore: MetaStore;
  readonly clusterId: string;
  readonly nodeId: number;
  readonly clock: Clock;
  readonly random: Random;
  /** Called only once the part has something to store. */
  repository(): Repository;
  /** Called after the part's metadata has changed. */
  onChange(): void;
}

export interface LedgerPart {
  /** Whether the part has anything to store. */
  readonly isUsed: boolean;
  /** Names the changes that the target may lack. */
  readonly pending: string | undefined;
  /**
   * Stores every change so far. Calls must not overlap.
   * @param rereads also reads the copy, and writes it again if it is damaged or lost
   */
  update(rereads: boolean): Promise<void>;
  close(): void;
}
