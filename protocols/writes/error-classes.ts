// Classifies the errors of an append and of a topic's automatic creation. Every writer decides by this table whether to
// retry, and no protocol gives a temporary error a code that its clients treat as final.
import type { AppendRejection, TopicErrorCode } from '../port/index.ts';

/**
 * - `temporary`: the same request can succeed later.
 * - `outdated`: the request names a producer epoch, sequence or topic that is no longer valid. A new request can succeed.
 * - `final`: the request fails until its content or the configuration changes.
 */
export type ErrorClass = 'temporary' | 'outdated' | 'final';

export const APPEND_ERROR_CLASSES: Readonly<Record<AppendRejection, ErrorClass>> = {
  'not-leader': 'temporary',
  'fenced-epoch': 'temporary',
  'unknown-epoch': 'temporary',
  'not-enough-replicas': 'temporary',
  'not-enough-replicas-after-append': 'temporary',
  timeout: 'temporary',
  storage: 'temporary',
  'disk-full': 'temporary',
  'fenced-producer': 'outdated',
  'fenced-coordinator': 'outdated',
  duplicate: 'outdated',
  gap: 'outdated',
  'reused-sequence': 'outdated',
  'invalid-transaction': 'outdated',
  'unknown-topic': 'outdated',
  'too-large': 'final',
};

const CREATION_ERROR_CLASSES: Readonly<Record<TopicErrorCode, ErrorClass>> = {
  exists: 'temporary',
  conflict: 'temporary',
  'unknown-outcome': 'temporary',
  storage: 'temporary',
  // The default replication factor is valid once enough nodes have joined.
  'invalid-replication-factor': 'temporary',
  'unknown-topic': 'final',
  'invalid-name': 'final',
  'invalid-partitions': 'final',
  'invalid-config': 'final',
  limit: 'final',
  'internal-topic': 'final',
  declared: 'final',
};

/** Whether a message can be stored later by a writer that routes it again and has no producer state of its own. */
export function isRetriableAppend(error: AppendRejection): boolean {
  return APPEND_ERROR_CLASSES[error] !== 'final';
}

export function isRetriableCreation(error: TopicErrorCode): boolean {
  return CREATION_ERROR_CLASSES[error] !== 'final';
}
