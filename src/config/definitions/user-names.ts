// Limits on user names and passwords, shared by the configuration, the admin API and logins.
import { ANONYMOUS } from '../../../protocols/access/principals.ts';

/** Leaves room to percent-encode every byte in a MetaStore key. */
export const USER_NAME_BYTES_MAX = 160;
export const PASSWORD_BYTES_MAX = 1024;
export const USERS_MAX = 100_000;
export const ROLES = ['admin', 'operator', 'viewer'] as const;

/** Returns the rule that the name breaks, as a phrase such as "must not be empty". */
export function userNameProblem(name: string): string | undefined {
  if (name === '') return 'must not be empty';
  if (Buffer.byteLength(name) > USER_NAME_BYTES_MAX) return `must be at most ${USER_NAME_BYTES_MAX} bytes`;
  // "." and ".." cannot be addressed in a URL path.
  if ([ANONYMOUS, '*', '.', '..'].includes(name)) return `must not be "${name}", which is reserved`;
  if (/[\p{Cc}\p{Cs}\u2028\u2029\uFFFD]/u.test(name))
    return 'must be valid Unicode without control characters';
  return undefined;
}

export function isValidPassword(password: string | Buffer): boolean {
  return password.length > 0 && Buffer.byteLength(password) <= PASSWORD_BYTES_MAX;
}

/** A name is also a topic level, a client ID and a CSV cell, so it is stricter than a user name. */
export function deviceNameProblem(name: string): string | undefined {
  if (name.startsWith('backend'))
    return `device name ${JSON.stringify(name.slice(0, 200))} must not start with "backend", as the backend's client IDs do`;
  const problem = /^[\p{L}\p{N}][\p{L}\p{N}_.:@-]*$/u.test(name)
    ? userNameProblem(name)
    : 'must start with a letter or digit, and contain only those and _ . : @ -';
  return problem && `device name ${JSON.stringify(name.slice(0, 200))} ${problem}`;
}
