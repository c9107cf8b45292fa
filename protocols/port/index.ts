// The interface between the hub and the protocol front ends; types only. A new protocol is a folder beside `kafka` and
// `mqtt`, registered in src/broker.ts.
//
// `append` and `read` require this node to lead the partition (Kafka). `publish` and `follow` leave leader lookup to
// the hub (MQTT, HTTP).

export type { Clock, Logger, Timer } from '../../storage/base/environment.ts';
export type {
  AbortedTransaction,
  EpochEnd,
  FileSpan,
  RecordRange,
  SegmentView,
  SpanProgress,
  SpanRead,
  SpanResult,
  SpanSource,
  StatePartitionState,
  TimestampedOffset,
} from '../../storage/base/log-types.ts';
export type * from './authentication.ts';
export type * from './bridges.ts';
export type * from './cluster.ts';
export type * from './cluster-operations.ts';
export type * from './data-plane.ts';
export type * from './decoding.ts';
export type * from './delayed.ts';
export type * from './device-logins.ts';
export type * from './devices.ts';
export type * from './erasures.ts';
export type * from './front-end.ts';
export type * from './hub.ts';
export type * from './kafka-admin.ts';
export type * from './last-values.ts';
export type * from './log-dirs.ts';
export type * from './losses.ts';
export type * from './mapping.ts';
export type * from './metrics.ts';
export type * from './mqtt-admin.ts';
export type * from './mqtt-inspector.ts';
export type * from './partition.ts';
export type * from './peers.ts';
export type * from './queues.ts';
export type * from './quotas.ts';
export type * from './records.ts';
export type * from './schemas.ts';
export type * from './security.ts';
export type * from './service.ts';
export type * from './sinks.ts';
export type * from './state.ts';
export type * from './topic-index.ts';
export type * from './topics.ts';
export type * from './validation.ts';
export type * from './value-origin.ts';
