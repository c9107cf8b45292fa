// AlterUserScramCredentials (KIP-554). One user's changes are atomic. Setting a credential creates the user if needed,
// and deleting the last one deletes a user that has no role and no API token.

import type { SaltedPassword, UserChange } from '../../port/index.ts';
import { type Call, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import {
  AlterUserScramCredentialsRequest,
  AlterUserScramCredentialsResponse,
} from '../messages/alter-user-scram-credentials.ts';
import {
  checkRequest,
  SCRAM_MECHANISMS,
  type Status,
  SUCCESS,
  statusOf,
} from '../security/administration.ts';

export const alterUserScramCredentials = defineApi({
  key: 51,
  name: 'AlterUserScramCredentials',
  min: 0,
  max: 0,
  request: AlterUserScramCredentialsRequest,
  response: AlterUserScramCredentialsResponse,
  async handle({ deletions, upsertions }, call): Promise<AlterUserScramCredentialsResponse> {
    const rejection = checkRequest(call, 'alter', deletions.length + upsertions.length);
    const changesByUser = new Map<string, Change[]>();
    const add = (user: string, change: Change): void => {
      const changes = changesByUser.getOrInsert(user, []);
      changes.push(change);
    };
    for (const { name, mechanism } of deletions) add(name, { code: mechanism, credential: null });
    for (const { name, mechanism, ...credential } of upsertions) add(name, { code: mechanism, credential });
    const results = [];
    for (const [user, changes] of changesByUser)
      results.push({ user, ...(rejection ?? (await alterUser(call, user, changes))) });
    return { results };
  },
});

/** Kafka's limits on the SCRAM iteration count. */
const ITERATIONS_MIN = 4096;
const ITERATIONS_MAX = 16_384;

interface Change {
  readonly code: number;
  /** Null deletes the credential. */
  readonly credential: SaltedPassword | null;
}

async function alterUser(call: Call, user: string, changes: readonly Change[]): Promise<Status> {
  const { users } = call.kafka.hub;
  const existing = users.get(user);
  const existingMechanisms = existing?.scram.map(({ mechanism }) => mechanism) ?? [];
  const scram: UserChange['scram'] = {};
  for (const { code, credential } of changes) {
    const mechanism = SCRAM_MECHANISMS.get(code);
    if (mechanism === undefined)
      return {
        errorCode: ERROR_CODES.UNSUPPORTED_SASL_MECHANISM,
        errorMessage: `Unknown SCRAM mechanism ${code}.`,
      };
    if (mechanism in scram)
      return {
        errorCode: ERROR_CODES.DUPLICATE_RESOURCE,
        errorMessage: 'A request cannot alter a credential twice.',
      };
    if (credential === null && !existingMechanisms.includes(mechanism))
      return statusOf({ error: 'not-found', message: `The user has no ${mechanism} credential.` });
    if (
      credential !== null &&
      (credential.iterations < ITERATIONS_MIN || credential.iterations > ITERATIONS_MAX)
    )
      return {
        errorCode: ERROR_CODES.UNACCEPTABLE_CREDENTIAL,
        errorMessage: `Invalid iteration count ${credential.iterations}. Use ${ITERATIONS_MIN} to ${ITERATIONS_MAX}.`,
      };
    scram[mechanism] = credential;
  }
  const deletesAll =
    changes.every(({ credential }) => credential === null) && changes.length === existingMechanisms.length;
  if (deletesAll && existing?.role === undefined && existing?.tokens.length === 0) {
    const error = await users.remove(call.principal, user);
    return error === undefined ? SUCCESS : statusOf(error);
  }
  const result = await users.put(call.principal, user, { scram }, 'upsert');
  if (!('error' in result)) return SUCCESS;
  const status = statusOf(result);
  return result.error === 'invalid' ? { ...status, errorCode: ERROR_CODES.UNACCEPTABLE_CREDENTIAL } : status;
}
