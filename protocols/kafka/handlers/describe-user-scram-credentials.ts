// DescribeUserScramCredentials (KIP-554). A null or empty list selects every user who has a SCRAM credential.

import type { UserView } from '../../port/index.ts';
import { defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import {
  DescribeUserScramCredentialsRequest,
  DescribeUserScramCredentialsResponse,
} from '../messages/describe-user-scram-credentials.ts';
import { checkRequest, ITEMS_MAX, SCRAM_MECHANISMS, SUCCESS } from '../security/administration.ts';

export const describeUserScramCredentials = defineApi({
  key: 50,
  name: 'DescribeUserScramCredentials',
  min: 0,
  max: 0,
  request: DescribeUserScramCredentialsRequest,
  response: DescribeUserScramCredentialsResponse,
  handle(request, call): DescribeUserScramCredentialsResponse {
    const { users, access } = call.kafka.hub;
    // Without security there are no users. An error would break `kafka-configs --describe` for user quotas.
    const rejection = access.enforced ? checkRequest(call, 'describe', request.users?.length) : undefined;
    if (rejection !== undefined) {
      const requestedUsers = request.users?.slice(0, ITEMS_MAX) ?? [];
      return {
        ...rejection,
        results: requestedUsers.map(({ name }) => ({ user: name, ...rejection, credentialInfos: [] })),
      };
    }
    const selectedUsers = request.users?.length
      ? request.users
      : users.list().filter(({ scram }) => scram.length > 0);
    const results = new Map<string, Result>();
    for (const { name } of selectedUsers) {
      const result = results.has(name)
        ? failure(name, ERROR_CODES.DUPLICATE_RESOURCE, 'The request names this user more than once.')
        : describeUser(name, users.get(name)?.scram ?? []);
      results.set(name, result);
    }
    return { ...SUCCESS, results: [...results.values()] };
  },
});

type Result = DescribeUserScramCredentialsResponse['results'][number];

function describeUser(user: string, scram: UserView['scram']): Result {
  if (scram.length === 0)
    return failure(user, ERROR_CODES.RESOURCE_NOT_FOUND, 'The user has no SCRAM credential.');
  const credentialInfos = [...SCRAM_MECHANISMS].flatMap(([code, name]) =>
    scram
      .filter(({ mechanism }) => mechanism === name)
      .map(({ iterations }) => ({ mechanism: code, iterations })),
  );
  return { user, ...SUCCESS, credentialInfos };
}

function failure(user: string, errorCode: ErrorCode, errorMessage: string): Result {
  return { user, errorCode, errorMessage, credentialInfos: [] };
}
