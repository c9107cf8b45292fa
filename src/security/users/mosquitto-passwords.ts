// Parses a Mosquitto password file: one `name:hash` per line, with `#` comments.
import { parseHashes } from '../../config/definitions/password-hashes.ts';
import { USERS_MAX, userNameProblem } from '../../config/definitions/user-names.ts';

export interface MosquittoUser {
  readonly line: number;
  readonly name: string;
  readonly passwordHash: string;
}

export interface MosquittoPasswords {
  readonly users: readonly MosquittoUser[];
  /** Messages never quote the line, which may contain a plaintext password. */
  readonly problems: readonly { readonly line: number; readonly message: string }[];
}

export function parseMosquittoPasswords(text: string): MosquittoPasswords {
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
    const user = parseLine(content, users);
    if (typeof user === 'string') problems.push({ line, message: user });
    else users.set(user.name, { line, ...user });
  }
  return { users: [...users.values()], problems };
}

function parseLine(
  content: string,
  earlier: ReadonlyMap<string, MosquittoUser>,
): Omit<MosquittoUser, 'line'> | string {
  const colon = content.indexOf(':');
  if (colon < 0) return 'Expected "name:hash".';
  const name = content.slice(0, colon).trim();
  const passwordHash = content.slice(colon + 1).trim();
  const problem = userNameProblem(name);
  if (problem !== undefined) return `The user name ${problem}.`;
  const duplicate = earlier.get(name);
  if (duplicate !== undefined) return `The user is already defined on line ${duplicate.line}.`;
  if (passwordHash.startsWith('$argon2'))
    return 'Argon2 hashes are not supported. Set a new password for this user.';
  if (parseHashes(passwordHash)?.[0]?.kind !== 'mosquitto') {
    return 'Expected a $6$ or $7$ hash. Convert a plaintext file with "mosquitto_passwd -U".';
  }
  return { name, passwordHash };
}
