import type { Authenticator, UserAdmin } from '../../../protocols/port/index.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import { SECURITY_DISABLED } from '../disabled.ts';
import type { Roles, SecurityContext, SecurityService } from '../service.ts';

export interface UserService extends SecurityService {
  readonly authenticator: Authenticator;
  readonly users: UserAdmin;
  readonly roles: Roles;
}

export async function openUsers(_context: SecurityContext, _config: BrokerConfig): Promise<UserService> {
  const { authenticator, users } = SECURITY_DISABLED;
  const roles = { roleOf: () => undefined, onRoleChange: () => {} };
  return { authenticator, users, roles, prepare: () => () => {}, close: () => {} };
}
