// Routes that erase the messages of devices, and show the progress.

import * as z from 'zod';
import { auditChange } from '../../../protocols/access/audit.ts';
import { resourceOwner } from '../../../protocols/access/owners.ts';
import { reservedNames } from '../../../protocols/mapping/device-templates.ts';
import type { Principal } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { sum } from '../../../storage/base/sum.ts';
import { matchesAny } from '../../features/sinks/sources.ts';
import { confirmedQuery, requireConfirmed } from '../http/confirmed.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { refreshMetadata } from '../http/nodes.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireSuccess } from '../security/errors.ts';
import type { Survey } from './erasure-survey.ts';

const DEVICES_MAX = 1000;
const BODY_BYTES_MAX = 2 * 1024 * 1024;
const LOOKUPS_PENDING_MAX = 16;
/** How long a request waits for its erasures to start. */
const START_WAIT_MS = 10_000;

const NOT_REACHED = [
  "copies outside the hub: in sinks' targets, on bridged brokers, and with consumers",
  'copies that consumers have written to other topics, and records that only mention the name',
  'earlier restore points, archives and disk snapshots',
  '.cut, .damaged and set-aside files, and freed disk blocks',
  'messages on other topics, group commands and broadcasts',
  "the device's will and later messages, and dead letters that are written during the erasure",
  'its name, login, connection history, topic names, Sparkplug metric names and log entries',
];

export const partialSchema = z.boolean().optional().meta({
  description: "With true, erases a device's known topics even if it has messages on others.",
});

const requestSchema = z
  .strictObject({
    devices: z
      .array(z.strictObject({ name: z.string().min(1).max(160) }))
      .min(1)
      .max(DEVICES_MAX),
    confirm: z.boolean().optional().meta({ description: 'Without true, nothing is erased.' }),
    partial: partialSchema,
  })
  .meta({ id: 'DeviceErasureRequest', description: 'The devices whose messages to erase.' });

const texts = z.array(z.string());

const planSchema = z
  .strictObject({
    isAccepted: z.boolean().meta({ description: 'Whether the erasure is stored, and will be carried out.' }),
    isBackedUp: z.boolean().optional().meta({
      description: 'False if the backup target lacks the erasure so far, so that a restore could undo it.',
    }),
    filters: texts.meta({ description: 'The MQTT topics of the messages.' }),
    topics: texts.meta({ description: 'The Kafka topics that are searched for them.' }),
    records: count.meta({ description: 'The number of records that those topics had before the erasure.' }),
    isCountComplete: z.boolean().meta({
      description:
        'False if the hub could not search every partition in time. There may then be more records.',
    }),
    notReached: texts.meta({ description: 'What an erasure leaves, in words.' }),
  })
  .meta({ id: 'DeviceErasurePlan', description: 'What an erasure covers.' });

const erasureSchema = z
  .strictObject({
    name: z.string(),
    state: z.enum(['starting', 'erasing', 'done']),
    cutoffMs: milliseconds.nullable().meta({ description: 'Later messages stay.' }),
    doneAtMs: milliseconds.nullable(),
    filters: texts.meta({ description: 'The MQTT topics that it covers. Messages on others stay.' }),
    remainingBytes: count.optional().meta({
      description: 'The uncompressed bytes that all replicas have yet to search, for all running erasures.',
    }),
    obstacle: z.string().optional().meta({ description: 'Why the pending erasures have to wait.' }),
  })
  .meta({ id: 'DeviceErasure', description: "A device's latest erasure." });

const erasurePage = pageSchema(erasureSchema, 'DeviceErasurePage', 'A page of erasures, by name.');

export type ErasurePlan = z.output<typeof planSchema>;
export type DeviceErasure = z.output<typeof erasureSchema>;

/** The Parquet sinks that copy any of the topics. */
function archivesOf({ sinks }: AdminTarget, topics: readonly string[]): string[] {
  return (sinks?.list() ?? [])
    .filter((sink) => sink.kind === 'parquet' && topics.some((topic) => matchesAny(sink.topics, topic)))
    .map(({ name, url }) => `the Parquet files of sink "${name}" in ${url}`);
}

export function erasureRoutes(server: HttpServer, target: AdminTarget): void {
  server.post('/api/v1/device-logins::erase', {
    config: {
      role: 'admin',
      isSelfAudited: true,
      errorCodes: ['conflict', 'not_found', 'not_ready', 'limit_reached', 'precondition_failed', 'storage'],
    },
    bodyLimit: BODY_BYTES_MAX,
    schema: {
      operationId: 'eraseDevices',
      summary: "Start to erase devices' messages for good, or only describe what that covers.",
      tags: ['users'],
      querystring: confirmedQuery('records'),
      body: requestSchema,
      response: { 200: planSchema, ...errorResponses },
    },
    handler: async ({ principal, body: { devices, confirm = false, partial = false }, query }) => {
      const names = [...new Set(devices.map(({ name }) => name))];
      const survey = await requireErasable(target, principal, names, partial);
      await requireConfirmed(query, () => countRecords(survey));
      const plan = await requireErasures(target).preview(names);
      if (confirm) await startErasure(target, principal, names);
      const isBackedUp = confirm ? await target.continuousBackup?.storeLedger() : undefined;
      return {
        isAccepted: confirm,
        isBackedUp,
        ...plan,
        records: countRecords(survey),
        isCountComplete: survey.isComplete,
        notReached: [...archivesOf(target, plan.topics), ...NOT_REACHED],
      };
    },
  });

  server.get('/api/v1/device-erasures', {
    config: { role: 'admin', errorCodes: ['not_ready'] },
    schema: {
      operationId: 'listDeviceErasures',
      summary: 'List the latest erasure of each device that has had one.',
      tags: ['users'],
      querystring: pageQuery.extend({
        state: z.enum(['pending']).optional().meta({ description: 'Only the erasures that are not done.' }),
      }),
      response: { 200: erasurePage, ...errorResponses },
    },
    handler: async ({ query }) => {
      const erasures = requireErasures(target);
      await refreshMetadata(target.hub);
      const status = await erasures.status();
      const page = paginate(erasures.names(query.state ?? 'all'), (name) => name, query);
      const views = page.items.map((name) => erasures.get(name)!);
      return { ...page, items: views.map((view) => (view.state === 'done' ? view : { ...view, ...status })) };
    },
  });
}

export function countRecords(survey: Survey | undefined): number {
  return sum([...(survey?.records.values() ?? [])], (each) => each);
}

/** Returns the devices whose commands may still wait. The names must have passed {@link requireErasable}. */
export async function startErasure(
  target: AdminTarget,
  actor: Principal,
  names: readonly string[],
): Promise<string[]> {
  const erasures = requireErasures(target);
  // A failure may leave some of them stored.
  for (const name of names) auditChange(target.hub.log, actor, 'device-erased', { name });
  requireSuccess(await erasures.request(names, START_WAIT_MS));
  return names.filter((name) => erasures.get(name)?.state === 'starting');
}

/** @throws AdminError unless every name is exactly that of one known device, and the erasure would be complete */
export async function requireErasable(
  target: AdminTarget,
  actor: Principal,
  names: readonly string[],
  isPartial: boolean,
): Promise<Survey> {
  const { hub } = target;
  const reserved = reservedNames(hub.settings);
  const invalid = names.find((name) => /^[@$]|[/+#%\p{Cc}]/u.test(name) || reserved.has(name));
  if (invalid !== undefined)
    throw new AdminError(
      'invalid_request',
      `${JSON.stringify(invalid)} is a wildcard, a group or a reserved name. Give the exact name of each device. Nothing was erased.`,
      { field: 'devices' },
    );
  await refreshMetadata(hub);
  const known = await mapConcurrently(names, LOOKUPS_PENDING_MAX, (name) => isKnown(target, name));
  const unknown = names.find((_, index) => !known[index]);
  if (unknown !== undefined)
    throw new AdminError(
      'not_found',
      `The hub knows no device ${JSON.stringify(unknown)}. Check the name with polylog devices list. Nothing was erased.`,
    );
  if (names.length === 0) return { records: new Map(), isComplete: true };
  const { surveyErasure } = await import('./erasure-survey.ts');
  return surveyErasure(target, { owner: resourceOwner(hub.access, actor), names, isPartial });
}

async function isKnown(target: AdminTarget, name: string): Promise<boolean> {
  const { devices, deviceLogins } = target.hub.users;
  if (devices.added.has(name) || devices.removed.has(name)) return true;
  if (deviceLogins?.formerRemovalMs(name) !== undefined || requireErasures(target).get(name)) return true;
  const recorded = await target.messaging?.devices.read(name).catch((cause: unknown) => {
    throw new AdminError('not_ready', `The record of ${JSON.stringify(name)} cannot be read now.`, { cause });
  });
  return recorded !== undefined;
}

function requireErasures({ erasures }: AdminTarget): NonNullable<AdminTarget['erasures']> {
  if (erasures === undefined) throw new AdminError('not_ready', 'The hub is still starting.');
  return erasures;
}
