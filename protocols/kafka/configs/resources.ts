// Constants and resource checks shared by the config APIs.

import type { QueueError, TopicConfigEntry } from '../../port/index.ts';
import { authorize, type Call } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { queueFailure } from '../shares/errors.ts';

export const RESOURCE_TYPES = {
  topic: 2,
  broker: 4,
  brokerLogger: 8,
  clientMetrics: 16,
  group: 32,
} as const;

/** Kafka's config sources. `hub` is STATIC_BROKER_CONFIG, `default` is DEFAULT_CONFIG, and the others are dynamic. */
export const CONFIG_SOURCES = { topic: 1, broker: 2, allBrokers: 3, hub: 4, default: 5, group: 8 } as const;

/** The broker configs that Kafka's reassignment tool sets for `--throttle`. */
export const THROTTLE_CONFIGS = ['follower.replication.throttled.rate', 'leader.replication.throttled.rate'];

export const CONFIG_TYPES = {
  boolean: 1,
  string: 2,
  int: 3,
  long: 5,
  double: 6,
  list: 7,
} as const satisfies Record<TopicConfigEntry['type'], number>;

export interface ResourceError {
  readonly code: ErrorCode;
  readonly message: string;
}

/** Checks that the topic exists and that the client may perform the operation. */
export function checkTopicResource(
  call: Call,
  name: string,
  operation: 'describe' | 'alter',
): ResourceError | undefined {
  const { topics } = call.kafka.hub;
  if (!authorize(call, `${operation}-configs`, 'topic', name)) {
    const message = `Not authorized to ${operation} the configs of topic '${name}'.`;
    return { code: ERROR_CODES.TOPIC_AUTHORIZATION_FAILED, message };
  }
  const nameError = topics.illegalName(name);
  if (nameError !== undefined) return { code: ERROR_CODES.INVALID_TOPIC_EXCEPTION, message: nameError };
  if (topics.get(name) !== undefined) return undefined;
  return { code: ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION, message: `Topic '${name}' does not exist.` };
}

/** Checks that a broker resource name is this node's id. */
export function checkBrokerResource(call: Call, name: string): ResourceError | undefined {
  const { nodeId } = call.kafka.hub.cluster;
  if (name === String(nodeId)) return undefined;
  const message = /^[+-]?\d+$/.test(name)
    ? `Unexpected broker id, expected ${nodeId}, but received ${name}.`
    : `Broker id must be an integer, but it is '${name}'.`;
  return { code: ERROR_CODES.INVALID_REQUEST, message };
}

export function queueResourceError(error: QueueError): ResourceError {
  const isRetriable = error.error === 'unavailable';
  return {
    code: isRetriable ? ERROR_CODES.REQUEST_TIMED_OUT : queueFailure(error).errorCode,
    message: error.message,
  };
}
