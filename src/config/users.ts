// The `[[user]]` and `[security]` sections: schemas, cross-field rules and resolved values.
import path from 'node:path';
import * as z from 'zod';
import { expandHome } from './data-directory.ts';
import {
  HASH_RULE,
  ITERATIONS_MAX,
  parseHashes,
  SCRAM_ITERATIONS_MIN,
} from './definitions/password-hashes.ts';
import {
  isValidPassword,
  PASSWORD_BYTES_MAX,
  ROLES,
  USERS_MAX,
  userNameProblem,
} from './definitions/user-names.ts';
import { httpLoginRules, httpLoginsSchema, isTrustworthyUrl, resolveHttpLogins } from './http-logins.ts';
import type { RuleViolation } from './rule-violation.ts';
import { isTable, type RawTable, valueAt } from './sources.ts';
import { DAY_MS, duration } from './value-kinds.ts';

export type AuthenticationConfig = Readonly<ReturnType<typeof resolveAuthentication>>;
export type DeclaredUser = Readonly<AuthenticationConfig['users'][number]>;
export type JwtConfig = Readonly<NonNullable<AuthenticationConfig['jwt']>>;

const userSchema = z.strictObject({
  name: z
    .string()
    .superRefine((name, context) => {
      const message = userNameProblem(name);
      if (message !== undefined) context.addIssue({ code: 'custom', message });
    })
    .meta({
      description:
        'User name, the same in every protocol. A declared user can be changed only in the configuration.',
    }),
  password: z.string().refine(isValidPassword, `must be 1 to ${PASSWORD_BYTES_MAX} bytes`).optional().meta({
    secret: true,
    description:
      'Password for `plain` and SCRAM logins. Take it from an environment variable, or use `password_hash`.',
  }),
  password_hash: z
    .string()
    .refine((text) => parseHashes(text) !== undefined, HASH_RULE)
    .optional()
    .meta({
      secret: true,
      description:
        'Salted hash in place of `password`: SCRAM hashes (RFC 5803) separated by a comma, or a Mosquitto hash.',
    }),
  role: z
    .enum(ROLES)
    .optional()
    .meta({ description: 'Built-in permissions. Unset: only the access rules apply.' }),
});

export const usersSchema = z.array(userSchema).max(USERS_MAX).prefault([]);

const jwtSchema = z.strictObject({
  issuer: z.string().min(1).meta({ description: 'Required value of the `iss` claim.' }),
  audience: z.string().min(1).meta({ description: 'Value that `audience_claim` must be or contain.' }),
  audience_claim: z.string().min(1).optional().meta({
    description:
      'Claim that holds the audience, such as `client_id` in access tokens of Amazon Cognito. Unset: `aud`.',
  }),
  jwks_url: z
    .string()
    .refine(isTrustworthyUrl, 'must be an https URL without credentials; http is allowed only on loopback')
    .optional()
    .meta({
      description: 'URL of the JSON Web Key Set that verifies tokens. Redirects are not followed.',
    }),
  jwks_ca: z.string().min(1).optional().meta({
    description: 'PEM file with the certificate authorities to trust for `jwks_url`. Unset: the public ones.',
    form: 'path',
  }),
  jwks_file: z
    .string()
    .min(1)
    .optional()
    .meta({ description: 'File with the key set, in place of `jwks_url`.', form: 'path' }),
  jwks_refresh_interval: duration(1000, DAY_MS).optional().meta({
    description: 'Interval between reads of the key set. A failed read keeps the previous keys. Unset: 5m.',
  }),
  user_claim: z
    .string()
    .min(1)
    .optional()
    .meta({ description: 'Claim that holds the user name. Unset: `sub`.' }),
  customer_claim: z.string().min(1).optional().meta({
    description:
      'Claim that names the customer, or a dotted path to it. A token with it logs in as `CUSTOMER/USER`. Unset: none.',
  }),
  clock_tolerance: duration(0, 600_000).optional().meta({
    description: 'How far in the future the `nbf` claim may be. Expiry has no tolerance. Unset: 30s.',
  }),
});

export const securitySchema = z
  .strictObject({
    password_iterations: z
      .int()
      .min(SCRAM_ITERATIONS_MIN)
      .max(ITERATIONS_MAX)
      .prefault(SCRAM_ITERATIONS_MIN)
      .meta({
        restart: true,
        description:
          'PBKDF2 iterations for new password hashes. The CPU time of a `plain` login grows in proportion.',
      }),
    login_backoff_max: duration(0, 30_000).prefault('2s').meta({
      description:
        'Longest delay after repeated wrong passwords for one user name from one address. "0s": failed logins are not slowed at all.',
    }),
    mark_devices: z.boolean().prefault(false).meta({
      restart: true,
      description:
        'Whether `polylog devices add` marks its users as devices. Rules and quotas can select the mark, and a marked device is listed before it connects.',
    }),
    device_password_hash: z.enum(['scram', 'sha-512']).prefault('scram').meta({
      restart: true,
      description:
        'Hash for the passwords that `polylog devices` generates. "sha-512" makes their `plain` logins fast, but does not support SCRAM. Chosen passwords always get "scram".',
    }),
    consumer_quota_scope: z.enum(['kafka', 'all']).prefault('kafka').meta({
      description:
        'The reads that `consumer_byte_rate` limits: Kafka fetches, or also MQTT deliveries and HTTP reads.',
    }),
    jwt: jwtSchema.optional(),
    http: httpLoginsSchema.optional(),
  })
  .prefault({});

export function authenticationRules(values: RawTable): RuleViolation[] {
  return [
    ...unenforcedSections(values),
    ...userRules(values),
    ...jwtRules(values),
    ...httpLoginRules(values, asTables(values['listener'])),
  ];
}

function* unenforcedSections(values: RawTable): Generator<RuleViolation> {
  if (asTables(values['listener']).some((listener) => listener['auth'] !== undefined)) return;
  for (const keyPath of [
    ['user', 0],
    ['security', 'jwt'],
  ]) {
    if (valueAt(values, keyPath) === undefined) continue;
    yield {
      path: keyPath,
      message: 'would not be enforced, because no listener has "auth"',
      hint: 'add auth to a listener, or remove this section',
    };
  }
}

function* userRules(values: RawTable): Generator<RuleViolation> {
  const names = new Set<unknown>();
  for (const [index, { name, password, password_hash }] of asTables(values['user']).entries()) {
    if (name !== undefined && names.has(name))
      yield { path: ['user', index, 'name'], message: 'is already used by another [[user]]' };
    names.add(name);
    if (password !== undefined && password_hash !== undefined) {
      yield { path: ['user', index, 'password_hash'], message: 'cannot be combined with password' };
    }
  }
}

function* jwtRules(values: RawTable): Generator<RuleViolation> {
  const jwt = valueAt(values, ['security', 'jwt']);
  if (isTable(jwt) && (jwt['jwks_url'] === undefined) === (jwt['jwks_file'] === undefined)) {
    yield { path: ['security', 'jwt'], message: 'must have exactly one of jwks_url and jwks_file' };
  }
  if (isTable(jwt) && jwt['jwks_ca'] !== undefined && !/^https:/i.test(String(jwt['jwks_url'])))
    yield { path: ['security', 'jwt', 'jwks_ca'], message: 'has no effect without an https jwks_url' };
  for (const [index, { auth }] of asTables(values['listener']).entries()) {
    if (jwt !== undefined || !Array.isArray(auth) || !auth.includes('jwt')) continue;
    yield {
      path: ['listener', index, 'auth'],
      message: '"jwt" requires [security.jwt]',
      hint: 'set issuer, audience and jwks_url there, or remove "jwt"',
    };
  }
}

function asTables(value: unknown): RawTable[] {
  return Array.isArray(value) ? value.map((element) => (isTable(element) ? element : {})) : [];
}

export function resolveAuthentication(
  users: z.output<typeof usersSchema>,
  security: z.output<typeof securitySchema>,
  workingDirectory: string,
) {
  const { jwt, http } = security;
  const absolute = (file: string) => path.resolve(workingDirectory, expandHome(file));
  return {
    users: users.map(({ name, role, password, password_hash }) => ({
      name,
      role,
      password,
      passwordHash: password_hash,
    })),
    iterations: security.password_iterations,
    backoffMaxMs: security.login_backoff_max,
    devices: { isMarked: security.mark_devices, passwordHash: security.device_password_hash },
    http: http && resolveHttpLogins(http, workingDirectory),
    jwt: jwt && {
      issuer: jwt.issuer,
      audience: jwt.audience,
      audienceClaim: jwt.audience_claim ?? 'aud',
      // jwtRules requires one of the two.
      jwks:
        jwt.jwks_url === undefined
          ? { file: absolute(jwt.jwks_file!) }
          : { url: jwt.jwks_url, ...(jwt.jwks_ca && { ca: absolute(jwt.jwks_ca) }) },
      userClaim: jwt.user_claim ?? 'sub',
      ...(jwt.customer_claim !== undefined && { customerClaim: jwt.customer_claim }),
      clockToleranceMs: jwt.clock_tolerance ?? 30_000,
      refreshIntervalMs: jwt.jwks_refresh_interval ?? 300_000,
    },
  };
}
