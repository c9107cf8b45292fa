// Validates a change to a user and merges SCRAM credentials.
import type { Role, ScramMechanism, SecurityError, UserChange } from '../../../protocols/port/index.ts';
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
import type { StoredPassword, StoredUser } from './stored-user.ts';

const ROLE_PASSWORD_LENGTH_MIN = 8;

type ScramChange = NonNullable<UserChange['scram']>;

export function changeProblem(
  name: string,
  { role, password, passwordHash, scram }: UserChange,
): SecurityError | undefined {
  const invalid = (field: string, message: string) => ({ error: 'invalid', field, message }) as const;
  const nameProblem = userNameProblem(name);
  if (nameProblem !== undefined) return invalid('name', `The user name ${nameProblem}.`);
  if (role !== undefined && role !== null && !ROLES.includes(role))
    return invalid('role', `The role must be one of ${ROLES.join(', ')}.`);
  if ([password, passwordHash, scram].filter((value) => value !== undefined).length > 1)
    return invalid('password', 'Give only one of a password, a password hash and SCRAM credentials.');
  if (password !== undefined && !isValidPassword(password))
    return invalid('password', `The password must be 1 to ${PASSWORD_BYTES_MAX} bytes.`);
  if (passwordHash !== undefined && parseHashes(passwordHash) === undefined)
    return invalid('passwordHash', `The password hash ${HASH_RULE}.`);
  const problem = scram && scramProblem(scram);
  return problem === undefined ? undefined : invalid('scram', problem);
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

/** Returns why a user with this role may not be given the password. */
export function rolePasswordProblem(
  role: Role | undefined,
  password: string | undefined,
): string | undefined {
  if (role === undefined || password === undefined || [...password].length >= ROLE_PASSWORD_LENGTH_MIN)
    return undefined;
  return `The password of a user with the role ${role} must have at least ${ROLE_PASSWORD_LENGTH_MIN} characters.`;
}

/** Returns why the change may not give the user its first role. A hash does not show the length of its password. */
export function firstRoleProblem(
  before: StoredUser | undefined,
  { role, password, passwordHash }: UserChange,
): string | undefined {
  if (!role || before === undefined || before.role !== undefined || (password ?? passwordHash) !== undefined)
    return undefined;
  if (![before, before.next].some((each) => each?.passwordHash !== undefined && !each.isGenerated))
    return undefined;
  return `A user's first role needs a new password of at least ${ROLE_PASSWORD_LENGTH_MIN} characters, because the current one may be shorter. With "polylog users alter", add --new-password.`;
}

/** The mechanism whose hash the change removes without naming it, because it is of the password being replaced. */
export function outdatedMechanism(
  before: StoredPassword | undefined,
  change: ScramChange | undefined,
): ScramMechanism | undefined {
  if (!before?.isDerivedPair || !change || !SCRAM_MECHANISMS.some((mechanism) => change[mechanism]))
    return undefined;
  return SCRAM_MECHANISMS.find((mechanism) => change[mechanism] === undefined);
}

/**
 * Applies SCRAM changes. Setting a SCRAM credential discards any Mosquitto hash, because the old password would
 * otherwise stay valid.
 */
export function mergeScram(stored: StoredPassword | undefined, change: ScramChange): StoredPassword {
  const outdated = outdatedMechanism(stored, change);
  const before = (parseHashes(stored?.passwordHash ?? '') ?? []).filter((hash) => hash.kind !== 'mosquitto');
  const after = SCRAM_MECHANISMS.flatMap((mechanism) => {
    const salted = mechanism === outdated ? null : change[mechanism];
    if (salted === undefined) return before.filter(({ kind }) => kind === mechanism);
    return salted === null ? [] : [scramHashOf(mechanism, salted)];
  });
  if (after.length === 0) return before.length === 0 ? { ...stored } : {};
  return {
    passwordHash: formatScramHashes(after),
    lastMechanism: SCRAM_MECHANISMS.find((mechanism) => change[mechanism]),
  };
}
