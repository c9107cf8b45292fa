// Types for mapping a Kafka record back to an MQTT topic.
import type { Captures } from './pattern.ts';
import type { CompiledRule } from './rule.ts';

/** Precomputed data for all records of one Kafka topic. */
export interface KafkaTopicName {
  readonly bytes: Buffer;
  /** `<name>/`. A key with this prefix is used as the MQTT topic. */
  readonly keyPrefix: Buffer;
  /** Undefined if no rule applies to the topic. Changes when the rules are replaced. */
  readonly reverseMapping: ReverseMapping | undefined;
}

/** The candidate rules for records that do not carry their MQTT topic. */
export interface ReverseMapping {
  /** Distinguishes this topic's entries in the key cache. */
  readonly seed: number;
  readonly kafkaTopic: string;
  readonly candidates: readonly { readonly rule: CompiledRule; readonly topicCaptures: Captures }[];
}
