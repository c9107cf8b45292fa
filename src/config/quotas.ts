// The `[[quota]]` tables: schema, cross-field rules and conversion.
import * as z from 'zod';
import type { CapKey, Quota } from '../../protocols/port/index.ts';
import {
  entityId,
  NAME_LENGTH_MAX,
  needsAuthentication,
  QUOTA_KEYS,
  QUOTAS_MAX,
} from './definitions/quota-entities.ts';
import type { Indexed, RuleViolation } from './rule-violation.ts';
import { GIB, size } from './value-kinds.ts';

const name = z.string().min(1).max(NAME_LENGTH_MAX);
const byteRate = size(1, 1024 * GIB);

const count = z.int().min(0).optional();

const caps = {
  connections_max: count.meta({ description: "The user's connections to each node, over all protocols." }),
  sessions_max: count.meta({ description: "The user's persistent MQTT sessions, connected or offline." }),
  subscriptions_max: count.meta({ description: "The MQTT subscriptions of all the user's sessions." }),
  retained_bytes_max: size(0, 1024 * 1024 * GIB)
    .optional()
    .meta({ description: 'Stored size of the retained messages that the user published over MQTT.' }),
} satisfies Record<CapKey, unknown>;

export const quotaSchema = z.strictObject({
  user: name.optional().meta({
    description:
      'User that the quota applies to. "*": the default for each user. "@devices": the default for each added device. Its rates also apply to each user of a customer.',
  }),
  client_id: name.optional().meta({
    description: 'Kafka or MQTT client ID that the quota applies to. "*": the default for each client ID.',
  }),
  producer_byte_rate: byteRate
    .optional()
    .meta({ description: 'Bytes written per second over Kafka, MQTT and HTTP together.' }),
  consumer_byte_rate: byteRate.optional().meta({
    description:
      'Bytes fetched per second over Kafka; see `security.consumer_quota_scope` for MQTT and HTTP.',
  }),
  producer_message_rate: z
    .int()
    .min(1)
    .optional()
    .meta({ description: 'Messages written per second over Kafka, MQTT and HTTP together.' }),
  ...caps,
});

export const quotasSchema = z.array(quotaSchema).max(QUOTAS_MAX).prefault([]);

type ValidatedQuota = z.output<typeof quotaSchema>;

export function resolveQuota({ user, client_id: clientId, ...limits }: ValidatedQuota): Quota {
  const select = (isCap: boolean) => Object.entries(limits).filter(([key]) => key in caps === isCap);
  const quota = { user, clientId, rates: Object.fromEntries(select(false)) };
  return select(true).length === 0 ? quota : { ...quota, caps: Object.fromEntries(select(true)) };
}

export function* quotaRules(
  quotas: readonly Indexed<ValidatedQuota>[],
  isSecured: boolean,
): Generator<RuleViolation> {
  const seen = new Set<string>();
  for (const { index, value } of quotas) {
    const path = ['quota', index];
    const quota = resolveQuota(value);
    if (quota.user === undefined && quota.clientId === undefined)
      yield {
        path,
        message: 'applies to no client',
        hint: 'set user, client_id or both; "*" is the default',
      };
    else if (seen.has(entityId(quota)))
      yield { path, message: 'has the same user and client_id as an earlier quota', hint: 'merge the two' };
    seen.add(entityId(quota));
    if (quota.caps === undefined && QUOTA_KEYS.every((key) => quota.rates[key] === undefined))
      yield {
        path,
        message: 'has no rate',
        hint: `set one of ${[...QUOTA_KEYS, ...Object.keys(caps)].join(', ')}`,
      };
    if (quota.caps !== undefined && quota.clientId !== undefined)
      yield {
        path: [...path, 'client_id'],
        message: `cannot be combined with ${Object.keys(quota.caps).join(', ')}, because caps apply to a whole user`,
        hint: 'move the caps to a quota that has only a user',
      };
    if (!isSecured && needsAuthentication(quota))
      yield {
        path: [...path, 'user'],
        message: 'cannot be enforced, because no listener has "auth"',
        hint: 'add auth to a listener, or use client_id',
      };
  }
}
