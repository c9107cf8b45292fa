// Maps group coordinator errors to HTTP errors.
import type { GroupAdmin, GroupError, GroupView } from '../../../protocols/port/index.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';

const GROUP_CODES: Readonly<Record<GroupError['error'], ErrorCode>> = {
  'unknown-group': 'not_found',
  'not-empty': 'group_not_empty',
  subscribed: 'group_subscribed',
  unavailable: 'not_ready',
  limit: 'limit_reached',
  storage: 'storage',
};

const GROUP_HINTS: Readonly<Partial<Record<GroupError['error'], string>>> = {
  'not-empty': 'stop its consumers first',
  subscribed: 'stop the consumers of the topic first',
};

export function groupError({ error, message }: GroupError): AdminError {
  return new AdminError(GROUP_CODES[error], message, { field: 'group', hint: GROUP_HINTS[error] });
}

/** @throws AdminError not_found */
export function requireGroup(groups: GroupAdmin, groupId: string): GroupView {
  const group = groups.get(groupId);
  if (group !== undefined) return group;
  throw new AdminError('not_found', `group "${groupId}" does not exist`, { field: 'group' });
}
