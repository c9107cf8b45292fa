// The limits of work queues; see src/features/LIMITS.md.

export const STATE_TOPIC = '__share_group_state';

export const NAME_BYTES_MAX = 255;
export const FILTER_BYTES_MAX = 1024;

/** Per coordinator, shared fairly between the queues' owners. */
export const QUEUES_MAX = 10_000;
export const PARTITIONS_MAX = 100_000;
export const PENDING_RECORDS_MAX = 1_000_000;
export const GIVEN_UP_RECORDS_MAX = 1_000_000;
export const MEMBER_BYTES_MAX = 64 * 1024 * 1024;

/** Per queue. */
export const KAFKA_MEMBERS_MAX = 200;
export const WORKERS_MAX = 10_000;

/** Per partition of a queue. The pending records of its two lanes must fit into one state record. */
export const PENDING_PER_LANE_MAX = 12_000;
export const GIVEN_UP_PER_PARTITION_MAX = 50_000;

/** Per member. */
export const TOPICS_MAX = 1_000;
export const WAIT_MS_MAX = 30_000;
/** A worker is forgotten this long after its last request has ended, unless it is a Kafka member that holds locks. */
export const WORKER_IDLE_MS = 60_000;
/** A description lists this many failing records, and as many dead letters. */
export const FAILED_RECORDS_LISTED_MAX = 20;
