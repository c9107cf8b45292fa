// What a protocol front end gets from the hub, and what it gives back. Types only: a front end imports this
// file and nothing else of ours, so a third protocol is a new folder beside `kafka` and `mqtt` and one line in
// the composition root (src/broker.ts).
//
// Two pairs of verbs. `append` and `read` act on a partition that this node leads (Kafka). `publish` and
// `follow` act on a topic from anywhere and leave finding the leader to the hub (MQTT, HTTP).

export type { Clock, Log, Timer } from '../../storage/base/environment.ts';
export type {
  AbortedTransaction,
  EpochEnd,
  RecordRange,
  SegmentView,
  StatePartitionState,
  TimestampedOffset,
} from '../../storage/base/log-types.ts';
export type * from './cluster.ts';
export type * from './front-end.ts';
export type * from './hub.ts';
export type * from './kafka-admin.ts';
export type * from './metrics.ts';
export type * from './mqtt-admin.ts';
export type * from './partition.ts';
export type * from './records.ts';
export type * from './security.ts';
export type * from './state.ts';
export type * from './topics.ts';
