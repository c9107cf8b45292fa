// Routes that add, mark and remove devices, and change their passwords, in batches.

import * as z from 'zod';
import { reservedNames } from '../../../protocols/mapping/device-templates.ts';
import type {
  DeviceLogins,
  DeviceOutcomes,
  DevicePassword,
  SessionShortage,
} from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { sum } from '../../../storage/base/sum.ts';
import { EPOCH_MS_MIN } from '../../../storage/base/time-spec.ts';
import { GENERATED_LENGTH_MAX } from '../../config/definitions/generated-passwords.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireSuccess } from './errors.ts';
import { addDevices, type Leftovers } from './reused-names.ts';

const LOOKUPS_PENDING_MAX = 16;
const DEVICES_MAX = 1000;
const BODY_BYTES_MAX = 2 * 1024 * 1024;

const name = z.string().min(1).max(1024);
const texts = z.array(z.string()).readonly();
const state = z.enum(['active', 'changing', 'removed']);

/** Seconds and durations would mean 1970, which ends a password at once or undoes every removal. */
const timeOrZero = (meaningOfZero: string) =>
  milliseconds
    .min(0)
    .max(8.64e15)
    .refine(
      (timeMs) => timeMs === 0 || timeMs >= EPOCH_MS_MIN,
      `must be a time in milliseconds since 1970, not seconds or a duration. Use 0 for ${meaningOfZero}`,
    );

const batchOf = <Device extends z.ZodType<{ name: string }>>(device: Device) =>
  z
    .array(device)
    .max(DEVICES_MAX)
    .refine(
      (devices) => new Set(devices.map((each) => each.name)).size === devices.length,
      'must not have a name twice',
    );

export const namesSchema = z
  .strictObject({ devices: batchOf(z.strictObject({ name })) })
  .meta({ id: 'DeviceNames', description: 'The devices to change.' });

const removalSchema = z
  .strictObject({
    ...namesSchema.shape,
    force: z.boolean().optional().meta({ description: 'With true, also blocks names that have no user.' }),
  })
  .meta({ id: 'DeviceRemoval', description: 'The devices to lock out.' });

const unblockingSchema = z
  .strictObject({
    devices: batchOf(
      z.strictObject({
        name,
        removedAtMs: timeOrZero('an unknown time')
          .optional()
          .meta({ description: 'The original time of a removal that was repeated after a restore.' }),
      }),
    ),
  })
  .meta({ id: 'DeviceUnblocking', description: 'The names to allow again.' });

const additionSchema = z
  .strictObject({
    devices: batchOf(z.strictObject({ name, password: z.string().nullish() })),
    leftovers: z.enum(['delete', 'keep']).optional().meta({
      description:
        "For a removed device's name: `delete` starts with nothing, and `keep` is for the same device. Without it, a name with leftovers is refused.",
    }),
    ignoreLimits: z.boolean().optional().meta({
      description: 'With true, also adds devices whose sessions do not fit. Commands do not wait for those.',
    }),
  })
  .meta({
    id: 'NewDevices',
    description: 'The hub generates an absent password. Null means that the device has none.',
  });

const checkSchema = z
  .strictObject({ devices: batchOf(z.strictObject({ name, password: z.string().nullable() })) })
  .meta({
    id: 'DevicePasswords',
    description: 'The passwords to check. Null expects a device to have none.',
  });

const changeSchema = z
  .strictObject({
    devices: batchOf(z.strictObject({ name, password: z.string().optional() })),
    oldPasswordUntilMs: timeOrZero('now').optional().meta({
      description:
        'When the old passwords end at the latest; 0 means at once. It also applies to `changing` devices.',
    }),
    replace: z.boolean().optional().meta({
      description:
        'With true, discards earlier new passwords that are still unused. Without it, a past deadline gives no device a new password.',
    }),
    deadlineOnly: z
      .boolean()
      .optional()
      .meta({ description: 'With true, only applies `oldPasswordUntilMs` to the `changing` devices.' }),
  })
  .refine(
    ({ deadlineOnly, oldPasswordUntilMs, replace, devices }) =>
      !deadlineOnly ||
      (oldPasswordUntilMs !== undefined &&
        !replace &&
        devices.every(({ password }) => password === undefined)),
    'deadlineOnly needs oldPasswordUntilMs, and allows neither replace nor passwords',
  )
  .meta({ id: 'DevicePasswordChange', description: 'The hub generates an absent password.' });

const readmissionSchema = z
  .strictObject({
    devices: batchOf(
      z.strictObject({ name, password: z.string().nullable(), oldPassword: z.string().optional() }),
    ),
    removedSinceMs: timeOrZero('any removal').optional().meta({
      description:
        'Also admits the devices that were removed at or after this time, and creates missing users.',
    }),
    oldPasswordUntilMs: timeOrZero('now')
      .optional()
      .meta({ description: 'When each `oldPassword` ends again at the latest.' }),
  })
  .meta({
    id: 'DeviceReadmission',
    description:
      "`password` is the device's newest one, or null. `oldPassword` works until that is next used.",
  });

const resultsSchema = z
  .strictObject({
    isSettled: z.boolean().optional().meta({
      description: 'False if the logins are stored, but the hub is still creating or ending the sessions.',
    }),
    warning: z.string().optional().meta({ description: 'Names the users that a first assignment affects.' }),
    isBackedUp: z.boolean().optional().meta({
      description:
        'False if the assignments are in effect, but not yet in the backup target. A restore could undo them.',
    }),
    results: z.array(
      z.strictObject({
        name: z.string(),
        outcome: z.enum([
          'changed',
          'unchanged',
          'invalid',
          'not-found',
          'not-a-device',
          'removed',
          'has-leftovers',
          'no-room',
          'has-history',
          'interrupted',
          'other-password',
          'no-password',
          'changing',
        ]),
        password: z
          .string()
          .optional()
          .meta({ description: 'A password that the hub has generated. It cannot be retrieved again.' }),
        leftovers: z.strictObject({ retained: count, lastValues: count, rules: count }).optional().meta({
          description:
            "With `has-leftovers`: the earlier device's retained messages, last values and allow rules.",
        }),
        shortage: z
          .strictObject({
            setting: z.enum(['server.memory_limit', 'mqtt.sessions_max']),
            used: z.number(),
            needed: z.number(),
          })
          .optional()
          .meta({
            description:
              "With `no-room`: the setting must be at least `used`, plus each refused device's `needed`.",
          }),
        history: z.enum(['records', 'retained', 'delayed', 'unknown']).optional().meta({
          description:
            'With `has-history`: the first kind of message found. `unknown` if the search was incomplete.',
        }),
        cancelled: count
          .optional()
          .meta({ description: 'The waiting and delayed commands that leaving a customer has cancelled.' }),
        retainedCommands: z.array(z.string()).optional().meta({
          description: 'After leaving a customer: the topics whose retained commands were cleared.',
        }),
        erasedRecords: count
          .optional()
          .meta({ description: 'With `erase`: the records that the device had.' }),
        isCountComplete: z.boolean().optional().meta({ description: 'False if it may have had more.' }),
        deletedAtMs: milliseconds.optional().meta({
          description: 'Set by an addition or a check if an earlier user of this name was deleted.',
        }),
        hasSwitched: z.literal(true).optional().meta({
          description:
            'Set by a check if the device is known to have logged in with the password of its last change.',
        }),
        sessionError: z.string().optional().meta({
          description: 'Set if a limit leaves the device without a session, so commands do not wait for it.',
        }),
      }),
    ),
  })
  .meta({
    id: 'DeviceResults',
    description: 'One result per device, in order. Only `changed` and `unchanged` are successes.',
  });

const loginSchema = z
  .strictObject({
    name: z.string(),
    state,
    passwordHash: z.enum(['sha-512', 'scram', 'mosquitto']).nullable(),
    addedAtMs: milliseconds.nullable(),
    oldPasswordUntilMs: milliseconds.nullable(),
    removedAtMs: milliseconds.nullable(),
    customer: z.string().optional(),
  })
  .meta({ id: 'DeviceLogin', description: 'A `changing` device has not used its new password yet.' });

const loginPage = pageSchema(loginSchema, 'DeviceLoginPage', 'A page of device logins, by name.');

const settingsSchema = z
  .strictObject({
    marksDevices: z.boolean(),
    passwordHash: z.enum(['scram', 'sha-512']),
    passwordLengthMax: z.int().meta({ description: 'The length of a generated password.' }),
    topics: z
      .strictObject({
        readings: texts,
        status: texts,
        commands: texts,
        broadcasts: texts,
        ignoredDenials: texts.optional(),
      })
      .optional()
      .meta({ description: 'The templates of `[device_topics]`. Absent if they are the defaults.' }),
    reservedNames: texts
      .optional()
      .meta({ description: 'The fixed levels of those templates, which no device may have as its name.' }),
  })
  .meta({ id: 'DeviceLoginSettings', description: 'How this node stores new devices.' });

export type DeviceSettings = z.output<typeof settingsSchema>;
export type DeviceResults = z.output<typeof resultsSchema>;
export type DeviceLogin = z.output<typeof loginSchema>;
export type DeviceResult = DeviceResults['results'][number];
type Requested = readonly { readonly name: string; readonly password?: string | null | undefined }[];

const readConfig = { role: 'admin', errorCodes: ['conflict'] } as const;

export const batchRoute = <Body extends z.ZodType>(operationId: string, summary: string, body: Body) => ({
  // The bodies contain passwords.
  config: {
    role: 'admin',
    isSelfAudited: true,
    errorCodes: ['conflict', 'limit_reached', 'storage'],
  } as const,
  bodyLimit: BODY_BYTES_MAX,
  schema: {
    operationId,
    summary,
    tags: ['users'],
    body,
    response: { 200: resultsSchema, ...errorResponses },
  },
});

/** Like {@link batchRoute}, with the query parameter `confirmed`. */
export function confirmedBatchRoute<Body extends z.ZodType>(
  route: ReturnType<typeof batchRoute<Body>>,
  noun: string,
) {
  const errorCodes = [...route.config.errorCodes, 'precondition_failed', 'not_ready'] as const;
  return {
    ...route,
    config: { ...route.config, errorCodes },
    schema: { ...route.schema, querystring: confirmedQuery(noun) },
  };
}

export function requireLogins({ hub }: AdminTarget): DeviceLogins {
  const { deviceLogins } = hub.users;
  if (deviceLogins !== undefined) return deviceLogins;
  throw new AdminError(
    'conflict',
    'The hub has no logins. Set one up with polylog init --fleet --host NAME.',
  );
}

export function deviceLoginRoutes(server: HttpServer, target: AdminTarget): void {
  const logins = () => requireLogins(target);

  const withNames = async (
    requested: Requested,
    run: (names: string[]) => DeviceOutcomes,
  ): Promise<DeviceResults> => {
    const names = requested.map((device) => device.name);
    return {
      results: requireSuccess(await run(names)).map((outcome, index) => ({ name: names[index]!, outcome })),
    };
  };

  const withPasswords = async (
    requested: Requested,
    run: (devices: DevicePassword[]) => DeviceOutcomes,
  ): Promise<DeviceResults> => {
    const devices = requested.map(({ name, password = logins().generatePassword() }) => ({
      name,
      password: password ?? undefined,
    }));
    const results = requireSuccess(await run(devices)).map((outcome, index) => {
      const { name, password } = devices[index]!;
      const isGenerated = outcome === 'changed' && requested[index]!.password === undefined;
      return { name, outcome, ...(isGenerated && { password }) };
    });
    return { results };
  };

  /** A delay is not an error, because the response may have the only copy of the passwords. */
  const settle = async ({ results }: DeviceResults): Promise<DeviceResults> => {
    const names = results.flatMap(({ name, outcome }) =>
      outcome === 'changed' || outcome === 'unchanged' ? name : [],
    );
    const limits = new Map<string, string>();
    const isSettled = await target.messaging?.devices.settle(names, (name, limit) => limits.set(name, limit));
    return {
      results: results.map((result) => ({ ...result, sessionError: limits.get(result.name) })),
      isSettled: isSettled ?? true,
    };
  };

  server.get('/api/v1/device-logins', {
    config: readConfig,
    schema: {
      operationId: 'listDeviceLogins',
      summary: 'List the devices that are marked, have an unused password or were removed.',
      tags: ['users'],
      querystring: pageQuery.extend({
        state: state.optional().meta({ description: 'Only the devices in this state.' }),
        customer: name.optional().meta({ description: "Only this customer's devices." }),
      }),
      response: { 200: loginPage, ...errorResponses },
    },
    handler: ({ query }) => {
      const selected = logins()
        .list()
        .filter((login) => login.state === (query.state ?? login.state))
        .filter((login) => login.customer === (query.customer ?? login.customer));
      return paginate(selected, (login) => login.name, query);
    },
  });

  server.get('/api/v1/device-logins/settings', {
    config: readConfig,
    schema: {
      operationId: 'getDeviceLoginSettings',
      summary: 'Get the settings for new devices.',
      tags: ['users'],
      response: { 200: settingsSchema, ...errorResponses },
    },
    handler: () => {
      const { settings } = target.hub;
      const topics = settings.deviceTemplates;
      return {
        ...logins().settings(),
        passwordLengthMax: GENERATED_LENGTH_MAX,
        ...(topics && { topics, reservedNames: [...reservedNames(settings)] }),
      };
    },
  });

  server.post('/api/v1/device-logins::add', {
    ...batchRoute('addDevices', 'Create the users of devices. No existing user is changed.', additionSchema),
    handler: async ({ principal: actor, body }) => {
      const refused = new Map<string, Leftovers>();
      const shortages = new Map<string, SessionShortage>();
      const { results } = await withPasswords(body.devices, (devices) =>
        addDevices(target, logins(), {
          actor,
          devices,
          choice: body.leftovers,
          ignoresLimits: body.ignoreLimits === true,
          onNoRoom: (name, shortage) => shortages.set(name, shortage),
          onRefused: (name, leftovers) => refused.set(name, leftovers),
        }),
      );
      return settle({
        results: results.map((result) => ({
          ...result,
          leftovers: refused.get(result.name),
          shortage: shortages.get(result.name),
          deletedAtMs: logins().deletedAtMs(result.name),
        })),
      });
    },
  });

  server.post('/api/v1/device-logins::check', {
    ...batchRoute(
      'checkDevicePasswords',
      "Check that passwords are the devices' newest, without using them.",
      checkSchema,
    ),
    handler: async ({ principal, body }) => {
      const { results } = await withPasswords(body.devices, (devices) => logins().check(principal, devices));
      return {
        results: results.map((result) => ({
          ...result,
          deletedAtMs: logins().deletedAtMs(result.name),
          ...(logins().hasSwitched(result.name) && { hasSwitched: true as const }),
        })),
      };
    },
  });

  server.post('/api/v1/device-logins::passwd', {
    ...batchRoute(
      'changeDevicePasswords',
      'Give devices new passwords. An old one works until the new one is first used.',
      changeSchema,
    ),
    handler: ({ principal, body }) =>
      body.deadlineOnly
        ? withNames(body.devices, (names) => logins().setDeadline(principal, names, body.oldPasswordUntilMs!))
        : withPasswords(body.devices, (devices) => logins().changePasswords(principal, devices, body)),
  });

  server.post('/api/v1/device-logins::readmit', {
    ...batchRoute(
      'readmitDevices',
      'Admit devices again with an earlier password, or undo their removal.',
      readmissionSchema,
    ),
    handler: ({ principal, body }) => {
      const devices = body.devices.map((device) => ({ ...device, password: device.password ?? undefined }));
      return withNames(devices, () => logins().readmit(principal, devices, body)).then(settle);
    },
  });

  server.post('/api/v1/device-logins::mark', {
    ...batchRoute('markDevices', 'Mark existing users as devices.', namesSchema),
    handler: ({ principal, body }) =>
      withNames(body.devices, (names) => logins().mark(principal, names)).then(settle),
  });

  server.post('/api/v1/device-logins::remove', {
    ...confirmedBatchRoute(
      batchRoute(
        'removeDevices',
        'Delete the users of devices, and block their names for every kind of login.',
        removalSchema,
      ),
      'waiting messages',
    ),
    handler: async ({ principal, body: { devices, force = false }, query }) => {
      const { messaging } = target;
      // A session that cannot be read must not keep a stolen device admitted.
      await requireConfirmed(query, async () => {
        const counts = await mapConcurrently(
          devices,
          LOOKUPS_PENDING_MAX,
          async ({ name }) => (await messaging?.devices.read(name).catch(() => undefined))?.queued ?? 0,
        );
        return sum(counts, (each) => each);
      });
      return withNames(devices, (names) => logins().remove(principal, names, force)).then(settle);
    },
  });

  server.post('/api/v1/device-logins::unblock', {
    ...batchRoute('unblockDevices', 'Allow the names of removed devices again.', unblockingSchema),
    handler: ({ principal, body }) =>
      withNames(body.devices, () => logins().unblock(principal, body.devices)),
  });
}
