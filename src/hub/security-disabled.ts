// Security services for a hub whose listeners have no `auth`. Everything is allowed, and users and rules cannot be
// stored, because they would not be enforced.

import type { LoginFailure, QuotaMeter, Security, SecurityError } from '../../protocols/port/index.ts';
import { FairShare } from '../../storage/base/fair-share.ts';

export const UNLIMITED: QuotaMeter = {
  rate: () => Number.POSITIVE_INFINITY,
  charge: () => {},
  throttle: () => 0,
  hasCredit: () => true,
};

const DISABLED: SecurityError = {
  error: 'disabled',
  message: 'Security is disabled because no listener has "auth". See docs/operations/security.md.',
};
const LOGIN_FAILED: LoginFailure = { failed: 'credentials' };

const rejectChange = async (): Promise<SecurityError> => DISABLED;
const rejectLogin = async (): Promise<LoginFailure> => LOGIN_FAILED;
const ignore = (): void => {};

export const SECURITY_DISABLED: Security = {
  access: {
    enforced: false,
    version: 0,
    allows: () => true,
    allowsAny: () => true,
    allowsMqtt: () => true,
    allowsPublishFlags: () => true,
    allowsSubscription: () => true,
    readableParts: () => undefined,
    customers: { isUsed: false, start: ignore, onStart: () => ignore },
    hasDeviceRules: false,
    confiningCustomer: () => undefined,
    customersIn: () => [],
    allowsClientId: () => true,
    recordGuard: () => undefined,
    denied: ignore,
    onClientIdChange: () => ignore,
    onChange: () => ignore,
  },
  authenticator: {
    password: rejectLogin,
    scram: () => ({ step: rejectLogin }),
    jwt: rejectLogin,
    apiToken: rejectLogin,
    certificate: () => LOGIN_FAILED,
    onRevocation: () => ignore,
  },
  users: {
    devices: { added: new Map(), removed: new Map(), formerlyAdded: new Map(), onChange: () => ignore },
    list: () => [],
    get: () => undefined,
    count: 0,
    generationOf: () => 0,
    generationForNewState: () => 0,
    onDeletion: () => ignore,
    deletions: () => [],
    isSettled: () => false,
    forgetDeletions: rejectChange,
    put: rejectChange,
    matchesPassword: async () => false,
    remove: rejectChange,
    removeExternal: rejectChange,
    createToken: rejectChange,
    removeToken: rejectChange,
  },
  rules: {
    list: () => [],
    add: rejectChange,
    remove: rejectChange,
    explain: () => ({ allowed: true, reason: DISABLED.message }),
    denials: () => [],
  },
  // Quotas do not need `auth`, so openSecurity always replaces these.
  quotas: {
    active: false,
    metersAllReads: false,
    meter: () => UNLIMITED,
    noteWrite: ignore,
    heaviestWriters: () => [],
    throttledWriters: () => [],
    cap: () => Number.POSITIVE_INFINITY,
    connections: new FairShare(Number.POSITIVE_INFINITY),
    list: () => [],
    get: () => undefined,
    alter: rejectChange,
  },
};
