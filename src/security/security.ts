// Creates the security services and runs their reload and shutdown. Users and rules are loaded only if a listener has
// `auth`.
import { usersOfCustomers } from '../../protocols/access/customers.ts';
import type { Security } from '../../protocols/port/index.ts';
import type { BrokerConfig } from '../config/broker-config.ts';
import { hasDeviceLevel } from '../config/definitions/access-rule.ts';
import { isSecured, modeChangeProblem } from '../config/security-mode.ts';
import { SECURITY_DISABLED } from '../hub/security-disabled.ts';
import { Audit } from './audit.ts';
import { StoredCustomerUse } from './customer-use.ts';
import { QuotaService } from './quotas/quota-service.ts';
import {
  RULES_PREFIX,
  SecurityConfigError,
  type SecurityContext,
  type SecurityService,
  USERS_PREFIX,
} from './service.ts';

export interface RunningSecurity extends Required<SecurityService> {
  /** The security services that the hub exposes to the protocol front ends. */
  readonly port: Security;
}

/** @throws SecurityConfigError or StorageError, after closing everything it opened */
export async function openSecurity(
  environment: Omit<SecurityContext, 'audit'>,
  config: BrokerConfig,
): Promise<RunningSecurity> {
  const context = { ...environment, audit: new Audit(environment.log) };
  const services: SecurityService[] = [];
  const close = (): void => {
    for (const service of services) service.close();
  };
  try {
    const port = isSecured(config)
      ? await openEnforced(context, config, services)
      : await openDisabled(context);
    const quotas = await QuotaService.open(context, config, isSecured(config), port);
    services.push(quotas);
    return {
      port: { ...port, quotas },
      close,
      collect: (sink) => {
        for (const service of services) service.collect?.(sink);
      },
      prepare: async (next) => {
        const problem = modeChangeProblem(config, next);
        if (problem !== undefined) throw new SecurityConfigError(problem);
        const steps = await Promise.all(services.map(async (service) => service.prepare(next)));
        return () => {
          for (const apply of steps) apply();
        };
      },
    };
  } catch (error) {
    close();
    throw error;
  }
}

/** Adds each service to `services` as soon as it is open. */
async function openEnforced(
  context: SecurityContext,
  config: BrokerConfig,
  services: SecurityService[],
): Promise<Omit<Security, 'quotas'>> {
  const { openUsers } = await import('./users/user-service.ts');
  const userService = await openUsers(context, config);
  services.push(userService);
  const { authenticator, users } = userService;
  const { openRules } = await import('./rules/rule-service.ts');
  const { owners } = userService;
  const customers = await StoredCustomerUse.open(context);
  services.push(customers);
  const ruleService = await openRules(context, config, userService.roles, owners, customers);
  services.push(ruleService);
  const { access, rules } = ruleService;
  customers.listUsers = () => usersOfCustomers({ users, rules });
  customers.prepare(config)();
  if (rules.list().some(hasDeviceLevel)) customers.start('device-rule');
  const checkAssignments = (): void => {
    if (owners.hasAssignments) customers.start('assignment');
  };
  checkAssignments();
  owners.onChange(checkAssignments);
  return { authenticator, users, access, rules };
}

async function openDisabled({ metaStore, log }: SecurityContext): Promise<Security> {
  const users = (await metaStore.list(USERS_PREFIX)).length;
  const rules = (await metaStore.list(RULES_PREFIX)).length;
  if (users + rules > 0) log.warn('security-not-enforced', { users, rules });
  return SECURITY_DISABLED;
}
