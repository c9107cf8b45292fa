// Validates a change to a user and merges SCRAM credentials.
import type { UserChange } from '../../../protocols/port/index.ts';
import {
  formatScramHashes,
  HASH_RULE,
  ITERATIONS_MAX,
  parseHashes,
  SALT_BYTES_MAX,
  SCRAM_DIGESTS,
  SCRAM_ITERATIONS_MIN,
  SCRAM_MECHANISMS,
} from '../../config/definitions/password-hashes.ts';
import {
  isValidPassword,
  PASSWORD_BYTES_MAX,
  ROLES,
  userNameProblem,
} from '../../config/definitions/user-names.ts';
import { scramHashOf } from './hashing.ts';

type ScramChange = NonNullable<UserChange['scram']>;

export function changeProblem(
  name: string,
  { role, password, passwordHash, scram }: UserChange,
): string | undefined {
  const nameProblem = userNameProblem(name);
  if (nameProblem !== undefined) return `The user name ${nameProblem}.`;
  if (role !== undefined && role !== null && !ROLES.includes(role))
    return `The role must be one of ${ROLES.join(', ')}.`;
  if ([password, passwordHash, scram].filter((value) => value !== undefined).length > 1) {
    return 'Give only one of a password, a password hash and SCRAM credentials.';
  }
  if (password !== undefined && !isValidPassword(password))
    return `The password must be 1 to ${PASSWORD_BYTES_MAX} bytes.`;
  if (passwordHash !== undefined && parseHashes(passwordHash) === undefined)
    return `The password hash ${HASH_RULE}.`;
  return scram && scramProblem(scram);
}

function scramProblem(change: ScramChange): string | undefined {
  for (const mechanism of SCRAM_MECHANISMS) {
    if (!change[mechanism]) continue;
    const { iterations, salt, saltedPassword } = change[mechanism];
    const { bytes } = SCRAM_DIGESTS[mechanism];
    if (!Number.isInteger(iterations) || iterations < SCRAM_ITERATIONS_MIN || iterations > ITERATIONS_MAX) {
      return `The iteration count must be from ${SCRAM_ITERATIONS_MIN} to ${ITERATIONS_MAX}, not ${iterations}.`;
    }
    if (salt.length === 0 || salt.length > SALT_BYTES_MAX)
      return `The salt must be 1 to ${SALT_BYTES_MAX} bytes.`;
    if (saltedPassword.length !== bytes)
      return `The salted password for ${mechanism} must be ${bytes} bytes.`;
  }
  return undefined;
}

/**
 * Applies SCRAM changes and returns the new password hash. Setting a SCRAM credential discards any Mosquitto hash,
 * because the old password would otherwise stay valid.
 */
export function mergeScram(passwordHash: string | undefined, change: ScramChange): string | undefined {
  const before = (parseHashes(passwordHash ?? '') ?? []).filter((hash) => hash.kind !== 'mosquitto');
  const after = SCRAM_MECHANISMS.flatMap((mechanism) => {
    const salted = change[mechanism];
    if (salted === undefined) return before.filter(({ kind }) => kind === mechanism);
    return salted === null ? [] : [scramHashOf(mechanism, salted)];
  });
  if (after.length > 0) return formatScramHashes(after);
  return before.length === 0 ? passwordHash : undefined;
}
