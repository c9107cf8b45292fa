// Parses a Mosquitto password file: one `name:hash` or `name:password` per line, with `#` comments.
import { parseHashes } from '../../config/definitions/password-hashes.ts';
import {
  isValidPassword,
  PASSWORD_BYTES_MAX,
  USERS_MAX,
  userNameProblem,
} from '../../config/definitions/user-names.ts';

const HEADING = /^(?:user[ _]?(?:name)?|name|login)\s*:\s*password$/i;
const HASH = /^\$(?:[1567]|2[aby]|apr1|argon2\w+)\$.+\$/;

type Form = 'hash' | 'password';

/** Has either a hash or a password. */
export interface MosquittoUser {
  readonly line: number;
  readonly name: string;
  readonly passwordHash?: string;
  readonly password?: string;
}

export interface MosquittoPasswords {
  readonly users: readonly MosquittoUser[];
  /** Messages never quote the line, which may contain a plaintext password. */
  readonly problems: readonly { readonly line: number; readonly message: string }[];
}

export function parseMosquittoPasswords(text: string, form: Form = 'hash'): MosquittoPasswords {
  const users = new Map<string, MosquittoUser>();
  const problems: { line: number; message: string }[] = [];
  for (const [index, raw] of text.split('\n').entries()) {
    const line = index + 1;
    const content = raw.trim();
    if (content === '' || content.startsWith('#')) continue;
    if (users.size + problems.length >= USERS_MAX) {
      problems.push({ line, message: `The file has more than ${USERS_MAX} entries.` });
      break;
    }
    const user = parseLine(content, form, users);
    if (typeof user === 'string') problems.push({ line, message: user });
    else users.set(user.name, { line, ...user });
  }
  return { users: [...users.values()], problems };
}

function parseLine(
  content: string,
  form: Form,
  earlier: ReadonlyMap<string, MosquittoUser>,
): Omit<MosquittoUser, 'line'> | string {
  const colon = content.indexOf(':');
  if (colon < 0) return `Expected "name:${form}".`;
  const name = content.slice(0, colon).trim();
  const secret = content.slice(colon + 1).trim();
  const problem = userNameProblem(name);
  if (problem !== undefined) return `The user name ${problem}.`;
  const duplicate = earlier.get(name);
  if (duplicate !== undefined) return `The user is already defined on line ${duplicate.line}.`;
  if (form === 'hash') return hashProblem(secret) ?? { name, passwordHash: secret };
  if (earlier.size === 0 && HEADING.test(content))
    return 'This line is a heading. Remove it, or start it with "#".';
  if (name.startsWith('"')) return 'Quotes are not supported. Write name:password without them.';
  return passwordProblem(secret) ?? { name, password: secret };
}

function passwordProblem(password: string): string | undefined {
  if (!isValidPassword(password)) return `The password must have 1 to ${PASSWORD_BYTES_MAX} bytes.`;
  if (HASH.test(password) || parseHashes(password) !== undefined)
    return 'The password is already hashed. Import Mosquitto hashes without --plain.';
  return undefined;
}

function hashProblem(passwordHash: string): string | undefined {
  if (passwordHash.startsWith('$argon2'))
    return 'Argon2 hashes are not supported. Set a new password for this user.';
  if (parseHashes(passwordHash)?.[0]?.kind !== 'mosquitto') {
    return 'Expected a $6$ or $7$ hash. For plaintext passwords, add --plain.';
  }
  return undefined;
}
