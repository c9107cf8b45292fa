// Topic lookup, creation, configuration and deletion.

import type { Partition } from './partition.ts';
import type { Principal } from './security.ts';
import type { ValueOrigin } from './value-origin.ts';

export interface TopicView {
  readonly name: string;
  readonly topicId: string;
  readonly internal: boolean;
  readonly partitions: readonly Partition[];
  readonly config: TopicConfig;
}

/** The effective topic configs that front ends need, under Kafka's names in camel case. */
export interface TopicConfig {
  readonly cleanupPolicy: 'delete' | 'compact' | 'compact,delete' | 'none';
  readonly maxMessageBytes: number;
  readonly messageTimestampType: 'CreateTime' | 'LogAppendTime';
  /** Allowed difference between a record's timestamp and the broker's clock; Infinity if unlimited. */
  readonly messageTimestampBeforeMaxMs: number;
  readonly messageTimestampAfterMaxMs: number;
  /** Set if a user has set `message.timestamp.after.max.ms`, even as its default. */
  readonly hasChosenFutureLimit?: true;
  /** `min.insync.replicas`, capped at the replica count as in Kafka. */
  readonly minInsyncReplicas: number;
  /** Set by `polylog.schema.validation` or a binding. Every writer must then check its values with `Hub.validation`. */
  readonly validation?: ValidationConfig | undefined;
}

export interface ValidationConfig {
  readonly rejectsTopic: string | undefined;
  /** Whether the subjects `<topic>-<record name>` count beside `<topic>-value`. */
  readonly hasRecordSubjects?: boolean;
  /** Whether `write` on the topic suffices to change its schemas. */
  readonly writersMayRegister?: boolean;
  /** If set, these select the subject, and only `checksUnbound` applies to a record that matches none. */
  readonly bindings?: TopicBindings;
  /** A topic with bindings also has `polylog.schema.validation`. Its own subjects then check the other records, if they exist. */
  readonly checksUnbound?: boolean;
}

/** A `[[schema_binding]]`. */
export interface SchemaBinding {
  readonly mqtt: string;
  readonly subject: string;
  /** A Protobuf message type. */
  readonly message?: string;
  /** The Kafka topic of the matching messages, unless it depends on a wildcard. */
  readonly topic?: string;
}

export interface TopicBindings {
  readonly list: readonly SchemaBinding[];
  select(origin: ValueOrigin): SchemaBinding | undefined;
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
  /** For `declared`: the `file:line` of the conflicting declaration. */
  readonly declaredAt?: string;
}

export interface CreateTopicRequest {
  readonly name: string;
  /** -1 selects the configured default. */
  readonly partitions: number;
  /** -1 selects the configured default. */
  readonly replicationFactor: number;
  /** The replicas of each partition, preferred leader first. Replaces automatic placement. */
  readonly assignments?: readonly (readonly number[])[] | undefined;
  /** Kafka topic configs. Unknown names and invalid values are rejected. */
  readonly config: Readonly<Record<string, string>>;
  readonly validateOnly?: boolean;
  /** The user whose share of the hub's limits the topic counts towards. */
  readonly creator?: string | undefined;
}

/** `append` and `subtract` apply to list configs. `delete` ignores `value`. */
export interface TopicConfigChange {
  readonly name: string;
  readonly operation: 'set' | 'delete' | 'append' | 'subtract';
  readonly value: string;
}

/** `extended` means that partitions were added. */
export type TopicChangeKind = 'created' | 'extended' | 'configured' | 'deleted';

/** Views are immutable. After a change, `get` returns a new view that shares the existing partition handles. */
export interface Topics {
  get(name: string): TopicView | undefined;
  getById(topicId: string): TopicView | undefined;
  /** All topics, including internal ones, sorted by name. */
  list(): readonly TopicView[];
  partition(name: string, partition: number): Partition | undefined;
  create(request: CreateTopicRequest): Promise<TopicView | TopicError>;
  delete(name: string): Promise<undefined | TopicError>;
  /**
   * Returns a writable (not internal) topic, auto-creating it if allowed. Concurrent calls share one creation.
   * @param actor is audited as the creator
   * @param creator as in {@link CreateTopicRequest}
   * @param sharesLeader in a cluster, gives a new topic the same preferred leader as all others that are created so
   */
  ensure(
    name: string,
    actor?: Principal,
    creator?: string,
    sharesLeader?: boolean,
  ): Promise<TopicView | TopicError>;
  /**
   * Returns how the existing topics prevent the auto-creation of this one: a topic or partition limit, or a colliding
   * name. Undefined if they do not, if the topic exists, or if auto-creation is off.
   * @param creator as in {@link CreateTopicRequest}
   */
  autoCreateObstacle(name: string, creator?: string): 'limit' | 'collision' | undefined;
  /** Whether an auto-created topic of this name would have `TopicConfig.validation`. */
  validatesNewTopic(name: string): boolean;
  /**
   * Atomically changes a topic's configs. Fails for internal topics.
   * @param options.others whether configs not named in `changes` are kept or reset to their defaults
   * @param options.expected fails with `conflict` unless this is still the current view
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
  /** Increases the partition count to `total`. Fails for internal topics. */
  addPartitions(
    name: string,
    total: number,
    options?: {
      readonly validateOnly?: boolean;
      readonly creator?: string | undefined;
      /** The replicas of each new partition. */
      readonly assignments?: readonly (readonly number[])[] | undefined;
    },
  ): Promise<undefined | TopicError>;
  /** The effective value of every Kafka topic config, sorted by name. Undefined if the topic does not exist. */
  describeConfig(name: string): readonly TopicConfigEntry[] | undefined;
  /** Like {@link describeConfig}, for a topic that would be created with these values. A factor of -1 is the default. */
  describeNewConfig(
    overrides: Readonly<Record<string, string>>,
    replicationFactor?: number,
  ): readonly TopicConfigEntry[];
  /** Calls `listener` after each change. Returns a function that unsubscribes. */
  onChange(
    listener: (change: { readonly kind: TopicChangeKind; readonly topic: TopicView }) => void,
  ): () => void;
  /**
   * The `file:line` at which the configuration declares the topic, if it does. Deleting such a topic or changing its
   * declared settings fails with `declared`.
   */
  declaredAt(name: string): string | undefined;
  /** Returns why a name is invalid, or undefined. Kafka's rule: `[A-Za-z0-9._-]{1,249}`, except `.` and `..`. */
  illegalName(name: string): string | undefined;
}

export interface TopicConfigEntry {
  readonly name: string;
  /** The effective value. */
  readonly value: string;
  /** The origin of `value`: a topic override, the hub's configuration or the built-in default. */
  readonly source: 'topic' | 'hub' | 'default';
  readonly type: 'boolean' | 'string' | 'int' | 'long' | 'double' | 'list';
  readonly documentation: string;
  /** False if the value is stored but does not change the hub's behaviour. */
  readonly hasEffect: boolean;
  /** The value in the hub's configuration, if it differs from the built-in default. */
  readonly hubValue: string | undefined;
  readonly defaultValue: string;
}
