// Topic lookup, creation, configuration and deletion.
import type { Partition } from './partition.ts';

export interface TopicView {
  readonly name: string;
  readonly topicId: string;
  readonly internal: boolean;
  readonly partitions: readonly Partition[];
  readonly config: TopicConfig;
}

/** Effective configuration of a topic, Kafka's names in camel case. Only what has an effect. */
export interface TopicConfig {
  readonly cleanupPolicy: 'delete' | 'compact' | 'compact,delete' | 'none';
  readonly maxMessageBytes: number;
  readonly messageTimestampType: 'CreateTime' | 'LogAppendTime';
  /** How far the timestamps that producers give may be from the clock; Infinity = however far. */
  readonly messageTimestampBeforeMaxMs: number;
  readonly messageTimestampAfterMaxMs: number;
  /** `min.insync.replicas`, capped at the replica count as in Kafka. */
  readonly minInsyncReplicas: number;
}

export type TopicErrorCode =
  | 'exists'
  | 'unknown-topic'
  | 'invalid-name'
  | 'invalid-partitions'
  | 'invalid-replication-factor'
  | 'invalid-config'
  | 'limit'
  | 'internal-topic'
  | 'declared'
  | 'conflict'
  | 'unknown-outcome'
  | 'storage';

export interface TopicError {
  readonly error: TopicErrorCode;
  readonly message: string;
  /** Of `declared`: where the configuration says otherwise, `file:line`. */
  readonly declaredAt?: string;
}

export interface CreateTopicRequest {
  readonly name: string;
  /** −1 = the configured default. */
  readonly partitions: number;
  /** −1 = the default, which is 1; anything else than 1 is refused. */
  readonly replicationFactor: number;
  /** Kafka's names and values; unknown names and values that would not be honoured are refused. */
  readonly config: Readonly<Record<string, string>>;
  readonly validateOnly?: boolean;
}

/** One entry. `append` and `subtract` change the items of a list; the value of `delete` is not looked at. */
export interface TopicConfigChange {
  readonly name: string;
  readonly operation: 'set' | 'delete' | 'append' | 'subtract';
  readonly value: string;
}

/** What happened to a topic: `extended`, it has more partitions; `configured`, its configuration is another one. */
export type TopicChangeKind = 'created' | 'extended' | 'configured' | 'deleted';

/**
 * A view does not change: after a change `get` returns another one, with the same handles of the partitions that there
 * were before. Whoever keeps a view compares it.
 */
export interface Topics {
  /** Synchronous: what exists now. */
  get(name: string): TopicView | undefined;
  getById(topicId: string): TopicView | undefined;
  /** Sorted by name; internal ones included. */
  list(): readonly TopicView[];
  partition(name: string, partition: number): Partition | undefined;
  create(request: CreateTopicRequest): Promise<TopicView | TopicError>;
  delete(name: string): Promise<undefined | TopicError>;
  /**
   * The topic, made with the defaults if missing and the configuration allows it. Concurrent calls share one
   * creation. For those who want to write: an internal topic is refused.
   */
  ensure(name: string): Promise<TopicView | TopicError>;
  /**
   * Changes entries of the topic's configuration, all or none, in effect when it resolves. Of an internal topic it is
   * refused.
   * @param options.others what becomes of the entries that are not named: `kept`, or `reset` to what they are by default
   * @param options.expected the topic as the caller knows it: once it has become another one, it is a `conflict`
   */
  alterConfig(
    name: string,
    changes: readonly TopicConfigChange[],
    options?: {
      readonly others?: 'kept' | 'reset';
      readonly validateOnly?: boolean;
      readonly expected?: TopicView;
    },
  ): Promise<undefined | TopicError>;
  /** The topic has `total` partitions when it resolves, more than before. Refused for an internal topic. */
  addPartitions(
    name: string,
    total: number,
    options?: { readonly validateOnly?: boolean },
  ): Promise<undefined | TopicError>;
  /** Every configuration entry that Kafka knows, by name, with what is in effect; undefined = no such topic. */
  describeConfig(name: string): readonly TopicConfigEntry[] | undefined;
  /** The same of a topic that would be made with these entries. */
  describeNewConfig(own: Readonly<Record<string, string>>): readonly TopicConfigEntry[];
  /** Called after the change; returns its removal. */
  onChange(
    listener: (change: { readonly kind: TopicChangeKind; readonly topic: TopicView }) => void,
  ): () => void;
  /**
   * Where the hub's configuration declares the topic, `file:line`; undefined = nowhere. What is declared is changed there
   * alone: other ways to change it, and to delete the topic, are refused as `declared`.
   */
  declaredAt(name: string): string | undefined;
  /** Undefined when legal, else why not. Kafka's rule: `[A-Za-z0-9._-]{1,249}`, not `.` or `..`. */
  illegalName(name: string): string | undefined;
}

export interface TopicConfigEntry {
  readonly name: string;
  /** In effect. */
  readonly value: string;
  /** Who said so: the topic, the hub's configuration for all topics, or nobody. */
  readonly source: 'topic' | 'hub' | 'default';
  readonly type: 'boolean' | 'string' | 'int' | 'long' | 'double' | 'list';
  readonly documentation: string;
  /** False if the value is stored but does not change the hub's behaviour. */
  readonly hasEffect: boolean;
  /** What the hub's configuration says, when that is not the default. */
  readonly hubValue: string | undefined;
  /** What counts where nobody says anything. */
  readonly defaultValue: string;
}
