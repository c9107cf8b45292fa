// Checks a delayed Kafka record against its target topic, when it is accepted and when it is due, and appends it.

import { ownerOf } from '../../../protocols/access/owners.ts';
import { mappingOf } from '../../../protocols/mapping/hub-mapping.ts';
import type {
  DelayedMessage,
  DelayedRecord,
  DelayRefusal,
  DelayResolution,
  Hub,
} from '../../../protocols/port/index.ts';
import { DELAY_HEADER } from '../../../protocols/records/delay-topic.ts';
import { recordAttributes } from '../../../protocols/records/schema-attribute.ts';
import { isRetriableCreation } from '../../../protocols/writes/error-classes.ts';
import { checkRecord, writePlainRecord } from '../../../protocols/writes/plain-record.ts';
import { authorizeRecord } from '../../../protocols/writes/record-access.ts';
import {
  closedTopic,
  topicRules,
  toSentence,
  type WriteRefusal,
  type WriteRules,
} from '../../../protocols/writes/topic-rules.ts';
import { checkValue } from '../../../protocols/writes/value-check.ts';

const ID_HEADER = Buffer.from(DELAY_HEADER.ID);

const DELAY_REFUSALS: Readonly<Record<WriteRefusal['refused'], DelayRefusal['refused']>> = {
  closed: 'invalid',
  forbidden: 'forbidden',
  'no-key': 'invalid',
  'too-large': 'too-large',
  'too-many-headers': 'invalid',
};

interface Accepted {
  readonly refused?: undefined;
  /** Undefined if the topic has yet to be created. */
  readonly rules: WriteRules | undefined;
  readonly isConfined: boolean;
}

/**
 * Applies the checks of a Produce request to the target. A denial is audited. The header count is checked only when the
 * batch is read, so that it drops no record that is already stored.
 */
export function checkTarget(hub: Hub, record: DelayedRecord): Accepted | DelayRefusal {
  const { access, topics, settings } = hub;
  const { topic: name, principal } = record;
  const illegalName = topics.illegalName(name);
  if (illegalName !== undefined) return invalid(`Invalid ${DELAY_HEADER.TOPIC}: ${illegalName}.`);
  const authorized = authorizeRecord(access, principal, name, record);
  if (authorized.refused !== undefined) {
    access.denied(principal, 'write', authorized.kind, authorized.name);
    return toDelayRefusal(authorized);
  }
  const topic = topics.get(name);
  const rules = topic && topicRules(settings, topic, 'client');
  const refusal = rules ? checkRecord(rules, record) : closedTopic(settings, name, undefined, 'client');
  if (refusal !== undefined) return toDelayRefusal(refusal);
  const accepted = { rules, isConfined: authorized.isConfined };
  if (topic === undefined) return checkCreation(hub, record) ?? accepted;
  if ((record.partition ?? 0) < topic.partitions.length) return accepted;
  return invalid(`Topic "${name}" has no partition ${record.partition}.`);
}

/** The MQTT topic that the message gets if it is appended now. */
export function mqttTopicOf(hub: Hub, message: DelayedMessage): string {
  return message.protocol === 'mqtt' ? message.topic : mappingOf(hub).topicOfUnstored(message.topic, message);
}

/** @param spread selects the partition of a record that has neither a key nor a partition */
export function resolveRecord(hub: Hub, record: DelayedRecord, spread: number): DelayResolution {
  const checked = checkTarget(hub, record);
  if (checked.refused !== undefined) return checked;
  const { rules } = checked;
  if (rules === undefined) return createTopic(hub, record);
  const { topic } = rules;
  const { partitions } = topic;
  const { key } = record;
  const index = key === null ? spread % partitions.length : hub.partitionFor(key, partitions.length);
  const partition = partitions[record.partition ?? index]!;
  return {
    partition,
    check: () =>
      mappingOf(hub).indexRecord(topic, partition, record) ??
      checkValue(hub, topic, record, record.value, record.headers, record.dueMs),
    append(id, verdict) {
      if (verdict?.refused === 'invalid')
        return { ...invalid(verdict.message), kept: hub.validation.reject(topic, record, verdict) };
      if (verdict?.refused !== undefined) return verdict;
      if (verdict !== undefined) hub.validation.count(topic, 'valid', 1);
      const attributes = recordAttributes(verdict?.schemaId, checked.isConfined);
      const headers = [...record.headers, { name: ID_HEADER, value: Buffer.from(id) }];
      const delivered = { key, value: record.value, headers };
      return hub.publish(partition, (writer) => {
        writer.needsFlush = true;
        writePlainRecord(writer, hub.clock.now(), delivered, attributes);
      });
    },
  };
}

function checkCreation(
  hub: Hub,
  { principal, topic, partition = 0 }: DelayedRecord,
): DelayRefusal | undefined {
  const { access, settings, topics } = hub;
  const canCreate =
    settings.autoCreate &&
    !topic.startsWith('__') &&
    partition < settings.defaultPartitions &&
    topics.autoCreateObstacle(topic, ownerOf(access, principal)) === undefined &&
    access.allows(principal, 'create', 'topic', topic);
  return canCreate ? undefined : invalid(`Topic "${topic}" does not exist; create it first.`);
}

async function createTopic(hub: Hub, { topic, principal }: DelayedRecord): Promise<DelayRefusal | undefined> {
  const result = await hub.topics.ensure(topic, principal, ownerOf(hub.access, principal));
  if (!('error' in result)) return undefined;
  return { refused: isRetriableCreation(result.error) ? 'unavailable' : 'invalid', message: result.message };
}

function invalid(message: string): DelayRefusal {
  return { refused: 'invalid', message };
}

function toDelayRefusal(refusal: WriteRefusal): DelayRefusal {
  return { refused: DELAY_REFUSALS[refusal.refused], message: toSentence(refusal) };
}
