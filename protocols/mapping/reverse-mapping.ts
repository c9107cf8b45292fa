// Types for mapping a Kafka record back to an MQTT topic.

import type { RecordCursor } from '../port/index.ts';
import type { Captures } from './pattern.ts';
import type { CompiledRule } from './rule.ts';

/** Precomputed data for all records of one Kafka topic, or of one of its partitions. */
export interface KafkaTopicName {
  readonly text: string;
  readonly bytes: Buffer;
  /** Whether a record key (bounds −1 for null) names an MQTT topic of this Kafka topic. The caller validates it. */
  isTopicKey(bytes: Buffer, start: number, end: number): boolean;
  /** Whether the first level of the record's MQTT topic is certainly this name. Much cheaper than finding that topic. */
  isFirstLevelOf(record: RecordCursor): boolean;
  /** Undefined if no rule applies to the topic. Changes when the rules are replaced. */
  readonly reverseMapping: ReverseMapping | undefined;
  /** The replaced rules that still apply to some of the partition's records, newest first. */
  readonly earlierMappings: readonly EarlierMapping[];
  /**
   * Reads the records as they were mapped when they were stored without stamps; undefined if that gives the same MQTT topics. A stored session's cursor can
   * lie before records that it has passed as not matching, so its backlog of such records must keep its MQTT topics.
   */
  readonly legacy: KafkaTopicName | undefined;
  /** Reads the current record under the rules that were in effect when it arrived. */
  onArrival(record: RecordCursor): KafkaTopicName;
  /** Whether a downlink rule can produce this name. */
  readonly isDownlink: boolean;
}

/** The point at which rules were replaced. Earlier records lie below `endOffset`, and have at most `lastEpoch`. */
export interface RulesEnd {
  readonly endOffset: number;
  readonly lastEpoch: number;
}

export function precedes(record: RecordCursor, end: RulesEnd | undefined): boolean {
  return end !== undefined && record.offset < end.endOffset && record.batchLeaderEpoch <= end.lastEpoch;
}

export interface EarlierMapping extends ReverseMapping, RulesEnd {
  /** The end of the preceding rules, if that is known. */
  readonly start: RulesEnd | undefined;
}

/** The candidate rules for records that do not carry their MQTT topic. */
export interface ReverseMapping {
  /** Distinguishes this topic's entries in the key cache. */
  readonly seed: number;
  readonly kafkaTopic: string;
  /** See {@link KafkaTopicName.legacy}. */
  readonly isLegacy?: boolean;
  /** The list that the candidates belong to. */
  readonly rules: readonly CompiledRule[];
  readonly candidates: readonly { readonly rule: CompiledRule; readonly topicCaptures: Captures }[];
}
