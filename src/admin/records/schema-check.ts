// Validates the values that the HTTP and embedded APIs append to a validated topic.

import type { Hub, Principal, TopicView } from '../../../protocols/port/index.ts';
import { checkValue } from '../../../protocols/writes/value-check.ts';
import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import { AdminError } from '../http/errors.ts';
import type { RecordInput } from './input.ts';

interface Mismatch {
  /** Names the first invalid record and its field. */
  readonly error: AdminError;
  /** The writes of all invalid records to the rejects topic. */
  readonly kept: Promise<unknown>;
}

const checks = new KeyedMutex();

/**
 * Sets the `schemaId` of each record with plain JSON. One user's calls for a topic finish in order.
 * @throws AdminError if the registry is unavailable
 */
export function checkSchemas(
  hub: Hub,
  topic: TopicView,
  principal: Principal,
  inputs: readonly RecordInput[],
): Mismatch | undefined | Promise<Mismatch | undefined> {
  const receivedAtMs = hub.clock.now();
  return checks.run(`${topic.topicId}/${principal.name}`, () =>
    checkEach(hub, topic, principal, inputs, receivedAtMs),
  );
}

async function checkEach(
  hub: Hub,
  topic: TopicView,
  principal: Principal,
  inputs: readonly RecordInput[],
  receivedAtMs: number,
): Promise<Mismatch | undefined> {
  const { validation } = hub;
  const kept = new Set<Promise<unknown> | undefined>();
  let first: AdminError | undefined;
  for (const [index, input] of inputs.entries()) {
    const { key, value, headers } = input;
    let verdict = checkValue(hub, topic, input, value, headers, receivedAtMs);
    while (verdict instanceof Promise) {
      await verdict;
      verdict = checkValue(hub, topic, input, value, headers, receivedAtMs);
    }
    if (verdict.refused === undefined) input.schemaId = verdict.schemaId;
    else if (verdict.refused === 'invalid') {
      first ??= mismatchError(inputs.length === 1 ? 'value' : `records.${index}.value`, verdict);
      kept.add(validation.reject(topic, { protocol: 'http', principal, key, value, headers }, verdict));
    } else {
      validation.count(topic, 'unavailable', inputs.length);
      throw new AdminError('not_ready', verdict.message, { hint: 'retry' });
    }
  }
  if (first !== undefined) return { error: first, kept: Promise.all(kept) };
  validation.count(topic, 'valid', inputs.length);
  return undefined;
}

/** @param parameter the part of the request that holds the value */
export function mismatchError(
  parameter: string,
  { field = '', message }: { readonly field?: string; readonly message: string },
): AdminError {
  return new AdminError('schema_mismatch', `${parameter}: ${message}`, {
    field: field === '' ? parameter : `${parameter}${field.startsWith('[') ? '' : '.'}${field}`,
  });
}
