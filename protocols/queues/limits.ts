// The limits of work queues; see docs/limits.md.

export const STATE_TOPIC = '__share_group_state';

export const NAME_BYTES_MAX = 255;
export const FILTER_BYTES_MAX = 1024;

/** Per coordinator, shared fairly between the queues' owners. */
export const QUEUES_MAX = 10_000;
export const PARTITIONS_MAX = 100_000;
export const PENDING_RECORDS_MAX = 1_000_000;
export const MEMBER_BYTES_MAX = 64 * 1024 * 1024;

/** Per queue. */
export const KAFKA_MEMBERS_MAX = 200;
export const WORKERS_MAX = 10_000;

/** Per member. */
export const TOPICS_MAX = 1_000;
export const WAIT_MS_MAX = 30_000;
/** A worker is forgotten this long after its last request has ended. No lock lasts longer. */
export const WORKER_IDLE_MS = 60_000;
