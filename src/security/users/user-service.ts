// Assembles users and authentication, and applies their configuration at startup and on reload.

import { reservedNames } from '../../../protocols/mapping/device-templates.ts';
import type { Authenticator, Logger, UserAdmin } from '../../../protocols/port/index.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import { USERS_MAX } from '../../config/definitions/user-names.ts';
import type { DeclaredUser } from '../../config/users.ts';
import { StoredMap } from '../../hub/stored-map.ts';
import type { LoginService } from '../http-logins/login-service.ts';
import {
  type DeviceOwners,
  type Roles,
  SecurityConfigError,
  type SecurityContext,
  type SecurityService,
  USERS_PREFIX,
} from '../service.ts';
import { HubAuthenticator } from './authenticator.ts';
import { CredentialFactory, loadSaltKey } from './credentials.ts';
import { Assignments } from './devices/assignments.ts';
import { HubDeviceLogins } from './devices/device-logins.ts';
import { FormerDevices } from './devices/former-devices.ts';
import { PasswordChanges } from './devices/password-changes.ts';
import { UserDirectory } from './directory.ts';
import { UserGenerations } from './generations.ts';
import { JwtKeys } from './jwt-keys.ts';
import { hashingThreads, LoginQueue } from './login-queue.ts';
import { parseStoredUser, type StoredUser } from './stored-user.ts';
import { HubUserAdmin } from './user-admin.ts';

/** Users, and the tombstones of removed devices. */
const ENTRIES_MAX = 2 * USERS_MAX;

export interface UserService extends SecurityService {
  readonly authenticator: Authenticator;
  readonly users: UserAdmin;
  readonly roles: Roles;
  readonly owners: DeviceOwners;
}

/** @throws SecurityConfigError or StorageError */
export async function openUsers(context: SecurityContext, config: BrokerConfig): Promise<UserService> {
  const { metaStore, clock, log } = context;
  const { iterations, backoffMaxMs } = config.authentication;
  const factory = new CredentialFactory(await loadSaltKey(metaStore), iterations);
  const stored = await StoredMap.open({
    metaStore,
    prefix: USERS_PREFIX,
    entriesMax: ENTRIES_MAX,
    parse: parseStoredUser,
  });
  const generations = await UserGenerations.open(context, config.nodeId).catch((error: unknown) => {
    stored.close();
    throw error;
  });
  const former = await FormerDevices.open(metaStore, generations).catch((error: unknown) => {
    generations.close();
    stored.close();
    throw error;
  });
  const assignments = await Assignments.open(context).catch((error: unknown) => {
    former.close();
    generations.close();
    stored.close();
    throw error;
  });
  const revocationListeners = new Set<(users?: readonly string[]) => void>();
  const revoke = (users?: readonly string[]): void => {
    for (const listener of revocationListeners) listener(users);
  };
  generations.onChange(revoke);
  const directory = new UserDirectory(stored, factory, revoke);
  const jwtKeys = new JwtKeys(context, revoke);
  const queue = new LoginQueue(clock, hashingThreads(), backoffMaxMs);
  const passwordChanges = new PasswordChanges(context, stored, directory);
  let hasExternalLogins = false;
  let reserved = reservedNames(config.topics);
  const deviceLogins = new HubDeviceLogins({
    ...context,
    stored,
    directory,
    generations,
    queue,
    iterations,
    passwordChanges,
    former,
    assignments,
    config: config.authentication.devices,
    hasExternalLogins: () => hasExternalLogins,
    isReservedName: (name) => reserved.has(name),
  });
  let loginService: LoginService | undefined;
  const prepareLoginService = async (next: BrokerConfig): Promise<() => void> => {
    const { http } = next.authentication;
    if (http === undefined) {
      return () => {
        if (loginService === undefined) return;
        loginService.close();
        loginService = undefined;
        revoke();
      };
    }
    const { LoginService } = await import('../http-logins/login-service.ts');
    const nextService = loginService ?? new LoginService(context);
    const apply = nextService.prepare(http, next);
    return () => {
      apply();
      loginService = nextService;
    };
  };
  const authenticator = new HubAuthenticator({
    ...context,
    directory,
    generations,
    passwordChanges,
    factory,
    queue,
    jwtKeys,
    loginService: () => loginService,
    revocationListeners,
  });
  const service: UserService = {
    authenticator,
    users: new HubUserAdmin({
      ...context,
      stored,
      directory,
      generations,
      queue,
      iterations,
      deviceLogins,
      hasLoginService: () => loginService !== undefined,
    }),
    roles: directory,
    owners: assignments,
    prepare: async (next) => {
      const { users, jwt } = next.authentication;
      const applyJwt = await jwtKeys.prepare(jwt);
      const applyLoginService = await prepareLoginService(next);
      await generations.settled();
      requireDistinctNames(users, stored);
      return () => {
        reserved = reservedNames(next.topics);
        queue.backoffMaxMs = next.authentication.backoffMaxMs;
        hasExternalLogins = next.listeners.some(
          ({ auth }) => auth?.includes('mtls') || auth?.includes('jwt'),
        );
        applyLoginService();
        directory.revokesOnCreation =
          loginService !== undefined || next.listeners.some(({ auth }) => auth?.includes('jwt'));
        directory.declare(users);
        generations.declare(
          users.map(({ name }) => name),
          (name) => directory.users.has(name),
        );
        applyJwt();
        void removeOrphanedTokens(users, stored, log);
      };
    },
    collect: (sink) => {
      authenticator.collect(sink);
      loginService?.collect(sink);
      sink.add('users', directory.users.size);
      sink.add('device_passwords_changing', passwordChanges.size);
      sink.add('devices_removed', directory.devices.removed.size);
      sink.add('jwks_refresh_failures_total', jwtKeys.refreshFailures);
    },
    close: () => {
      queue.close();
      passwordChanges.close();
      loginService?.close();
      jwtKeys.close();
      assignments.close();
      former.close();
      generations.close();
      stored.close();
    },
  };
  try {
    const apply = await service.prepare(config);
    apply();
    await generations.settled();
    return service;
  } catch (error) {
    service.close();
    throw error;
  }
}

/**
 * Throws if a `[[user]]` has the name of a user created at run time. Otherwise, removing the declaration later would
 * reactivate the run-time user with its old password.
 */
function requireDistinctNames(users: readonly DeclaredUser[], stored: StoredMap<StoredUser>): void {
  const clash = users.find(({ name }) => stored.entries.get(name)?.source === 'runtime');
  if (clash === undefined) return;
  if (stored.entries.get(clash.name)?.removedAtMs !== undefined)
    throw new SecurityConfigError(
      `[[user]] "${clash.name}": this is the name of a removed device. Choose another name, or run "polylog devices unblock" before declaring it.`,
    );
  throw new SecurityConfigError(
    `[[user]] "${clash.name}": a user with this name was created at run time. Choose another name, or delete that user before declaring it.`,
  );
}

/** Deletes the tokens of users removed from the file, so that a later user of the same name does not inherit them. */
async function removeOrphanedTokens(
  users: readonly DeclaredUser[],
  stored: StoredMap<StoredUser>,
  log: Logger,
): Promise<void> {
  const declared = new Set(users.map(({ name }) => name));
  const error = await stored.update(() => {
    const orphans = [...stored.entries].filter(
      ([name, { source }]) => source === 'file' && !declared.has(name),
    );
    return new Map(orphans.map(([name]) => [name, undefined]));
  });
  if (error !== undefined) log.error('tokens-not-removed', { reason: error.message });
}
