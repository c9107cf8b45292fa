// The boundary between the validation of topic changes and their storage, on a single node or in a cluster.
import type { TopicError } from '../../../protocols/port/index.ts';
import type { HubPartition } from '../partition.ts';
import type { TopicRecord } from './meta-records.ts';
import type { TopicRegistry } from './registry.ts';
import type { HubTopic } from './topic.ts';

/** The replicas of each new partition, preferred leader first. Undefined for automatic placement. */
export type Assignments = readonly (readonly number[])[] | undefined;

/** Each change is in `registry` when it resolves without an error. Changes may reject with StorageError. */
export interface TopicBackend {
  readonly registry: TopicRegistry;
  /** The highest possible replication factor. */
  readonly nodeCount: number;
  /**
   * Runs a task that validates and makes one change, atomically with respect to changes to equal or colliding names
   * (`a.b` and `a_b`). The task runs again if another node changed the topic first.
   */
  exclusive<T>(name: string, task: () => Promise<T>): Promise<T | TopicError>;
  /** The fields of a new topic's record for a replication factor, which is undefined if nobody chose one. */
  replicationFields(factor: number | undefined): Pick<TopicRecord, 'replication'>;
  create(
    name: string,
    record: Omit<TopicRecord, 'logIds'>,
    partitions: number,
    assignments: Assignments,
    sharesLeader?: boolean,
  ): Promise<HubTopic | TopicError>;
  /** Absent in a cluster, where replication reopens failed logs. */
  reopen?(topicId: string, partitions: readonly HubPartition[]): Promise<void>;
  delete(topic: HubTopic): Promise<undefined | TopicError>;
  setConfig(topic: HubTopic, config: TopicRecord['config']): Promise<undefined | TopicError>;
  addPartitions(topic: HubTopic, count: number, assignments: Assignments): Promise<undefined | TopicError>;
}
