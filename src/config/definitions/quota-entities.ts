// Identifies, validates and ranks quota entities. An entity is the user, client ID or both that a quota applies to.

import { ALL_DEVICES, ANONYMOUS } from '../../../protocols/access/principals.ts';
import type { QuotaChanges, QuotaEntity, QuotaKey } from '../../../protocols/port/index.ts';

export const QUOTA_KEYS = [
  'producer_byte_rate',
  'consumer_byte_rate',
  'producer_message_rate',
] as const satisfies readonly QuotaKey[];

/** Maximum number of quotas, counted separately for the configuration file and for those created at run time. */
export const QUOTAS_MAX = 10_000;
export const NAME_LENGTH_MAX = 256;
export const DEFAULT_NAME = '*';

export function entityId({ user, clientId }: QuotaEntity): string {
  return JSON.stringify([user ?? null, clientId ?? null]);
}

/** The values of a quota's `user` that select a user, most specific first. */
export function matchingUsers(user: string, hasDeviceQuota: boolean): readonly string[] {
  if (hasDeviceQuota) return [user, ALL_DEVICES, DEFAULT_NAME];
  return user === ALL_DEVICES ? [DEFAULT_NAME] : [user, DEFAULT_NAME];
}

/** Whether the entity can match only clients that have logged in. */
export function needsAuthentication({ user }: QuotaEntity): boolean {
  return user !== undefined && user !== DEFAULT_NAME && user !== ANONYMOUS;
}

/** Returns the reason why the entity is invalid, if it is. */
export function checkEntity({ user, clientId }: QuotaEntity): string | undefined {
  const names = [user, clientId].filter((name) => name !== undefined);
  if (names.length === 0) return 'A quota needs a user, a client id or both.';
  if (names.every(({ length }) => length > 0 && length <= NAME_LENGTH_MAX)) return undefined;
  return `The user and client id of a quota must have 1 to ${NAME_LENGTH_MAX} characters.`;
}

/** Returns the reason why the changes are invalid, if they are. */
export function checkChanges(changes: QuotaChanges): string | undefined {
  for (const [key, rate] of changes) {
    // Null removes a rate. Admin tools remove every key that they know of, so removing an unsupported key is allowed.
    if (rate === null) continue;
    if (!QUOTA_KEYS.some((known) => known === key))
      return `Quota "${key.slice(0, NAME_LENGTH_MAX)}" is not supported. Use one of ${QUOTA_KEYS.join(', ')}.`;
    if (!Number.isSafeInteger(rate) || rate < 1)
      return `Quota ${key} must be an integer from 1 to 2^53 - 1, not ${rate}.`;
  }
  return undefined;
}
