// The routes under /schemas.

import { SCHEMA_TYPES } from '../formats/schema-format.ts';
import { type Call, type Routes, schemaBody, schemaText, versionBody } from './call.ts';
import { RegistryError } from './errors.ts';
import { LISTED_BYTES_MAX, LISTED_SCHEMAS_MAX } from './limits.ts';
import { planReservation } from './plans.ts';
import { GLOBAL } from './records.ts';
import { flag, page, quote, readFields, readPositive, subjectPrefix } from './request.ts';
import type { StoredSchema, StoredVersion } from './state.ts';

export const SCHEMA_ROUTES: Routes = {
  'GET schemas': listSchemas,
  'GET schemas/types': () => SCHEMA_TYPES,
  'GET schemas/ids/:id': (call, id) => describe(call, byId(call, id)),
  'GET schemas/ids/:id/schema': async (call, id) => Buffer.from(await schemaText(call, byId(call, id))),
  'GET schemas/ids/:id/subjects': (call, id) =>
    page(call.request, [...new Set(usesOf(call, id).map(({ subject }) => subject))]),
  'GET schemas/ids/:id/versions': (call, id) =>
    page(call.request, usesOf(call, id)).map(({ subject, version }) => ({ subject, version })),
  'GET schemas/guids/:guid': (call, guid) => describe(call, byGuid(call, guid)),
  'GET schemas/guids/:guid/ids': (call, guid) => [{ context: '.', id: byGuid(call, guid).id }],
  'PUT schemas/max-id': reserveIds,
  'GET contexts': () => ['.'],
};

function listSchemas({ request, store: { state }, access }: Call): object[] {
  const prefix = subjectPrefix(request);
  const all = state
    .subjects()
    .filter((subject) => subject.startsWith(prefix) && access.mayRead(subject))
    .flatMap((subject) =>
      state.versions(subject, flag(request, 'deleted')).slice(flag(request, 'latestOnly') ? -1 : 0),
    );
  const versions = page(request, all, LISTED_SCHEMAS_MAX);
  if (
    versions.length > 1 &&
    versions.reduce((bytes, { schema }) => bytes + schema.chargedBytes, 0) > LISTED_BYTES_MAX
  )
    throw new RegistryError(
      'too-large',
      `The list is larger than ${LISTED_BYTES_MAX} bytes. Set a lower limit.`,
    );
  return versions.map((version) => versionBody(version));
}

async function describe(call: Call, schema: StoredSchema): Promise<object> {
  return {
    id: schema.id,
    ...schemaBody(schema, await schemaText(call, schema)),
    ...(flag(call.request, 'fetchMaxId') && { maxId: call.store.state.head.lastId }),
  };
}

async function reserveIds({ request, access, change, audit }: Call): Promise<object> {
  access.require('alter-configs', GLOBAL);
  const asked = readPositive(readFields(request), 'maxId');
  const maxId = await change((state) => planReservation(state, asked));
  audit('schema-ids-reserved', { maxId: asked });
  return { maxId };
}

/** The `subject` parameter only selects a context, so it is ignored. */
function byId(call: Call, id: string): StoredSchema {
  const schema = /^\d+$/.test(id) ? call.store.state.byId(Number(id)) : undefined;
  return requireReadable(call, schema === undefined ? [] : [schema], id);
}

function byGuid(call: Call, guid: string): StoredSchema {
  return requireReadable(call, call.store.state.byGuid(guid.toLowerCase()), guid);
}

function requireReadable({ access }: Call, schemas: readonly StoredSchema[], name: string): StoredSchema {
  if (schemas[0] === undefined)
    throw new RegistryError('schema-not-found', `Schema ${quote(name)} not found.`);
  const readable = schemas.find((schema) => access.mayReadSchema(schema));
  if (readable === undefined) throw access.schemaDenial(schemas[0]);
  return readable;
}

function usesOf(call: Call, id: string): StoredVersion[] {
  const { request, store, access } = call;
  return store.state
    .usesOf(byId(call, id).id)
    .filter(({ subject, isDeleted }) => (!isDeleted || flag(request, 'deleted')) && access.mayRead(subject))
    .sort((a, b) => Number(a.subject > b.subject) - Number(a.subject < b.subject) || a.version - b.version);
}
