// The routes under /subjects and /compatibility.

import { type Call, type Routes, schemaText, versionBody } from './call.ts';
import { RegistryError } from './errors.ts';
import {
  type Imported,
  planCoauthor,
  planRenumbering,
  planReservation,
  planSubjectDeletion,
  planVersionDeletion,
  requireVersion,
  requireVersions,
} from './plans.ts';
import { GLOBAL } from './records.ts';
import {
  type Candidate,
  findIncompatibilities,
  findVersion,
  prepare,
  register,
  versionsToCheck,
} from './registration.ts';
import {
  flag,
  page,
  readContent,
  readFields,
  readImported,
  readPositive,
  readVersion,
  subjectPrefix,
} from './request.ts';
import type { StoredVersion } from './state.ts';

export const SUBJECT_ROUTES: Routes = {
  'GET subjects': listSubjects,
  'POST subjects/:subject': lookUp,
  'DELETE subjects/:subject': deleteSubject,
  'POST subjects/:subject/renumber': renumber,
  'GET subjects/:subject/versions': listVersions,
  'POST subjects/:subject/versions': registerVersion,
  'GET subjects/:subject/versions/:version': async (call, subject, version) => {
    const found = readableVersion(call, subject, version);
    return versionBody(found, await schemaText(call, found.schema));
  },
  'GET subjects/:subject/versions/:version/schema': async (call, subject, version) =>
    Buffer.from(await schemaText(call, readableVersion(call, subject, version).schema)),
  'GET subjects/:subject/versions/:version/referencedby': listReferrers,
  'DELETE subjects/:subject/versions/:version': deleteVersion,
  'POST compatibility/subjects/:subject/versions': checkCompatibility,
  'POST compatibility/subjects/:subject/versions/:version': checkCompatibility,
};

function listSubjects({ request, store: { state }, access }: Call): string[] {
  const prefix = subjectPrefix(request);
  const subjects = state
    .subjects()
    .filter((subject) => subject.startsWith(prefix) && access.mayRead(subject))
    .filter((subject) => isListed({ request }, state.latest(subject) === undefined));
  return page(request, subjects);
}

function listVersions({ request, store, access }: Call, subject: string): number[] {
  access.requireRead(subject);
  const versions = requireVersions(store.state, subject, isListed({ request }, true));
  return page(
    request,
    versions.filter(({ isDeleted }) => isListed({ request }, isDeleted)).map(({ version }) => version),
  );
}

function isListed({ request }: Pick<Call, 'request'>, isDeleted: boolean): boolean {
  return flag(request, 'deletedOnly') ? isDeleted : !isDeleted || flag(request, 'deleted');
}

function readableVersion(
  { request, store: { state }, access }: Call,
  subject: string,
  text: string,
): StoredVersion {
  const version = readVersion(text);
  const exact = version === 'latest' ? undefined : state.version(subject, version);
  if (exact === undefined || !access.mayReadVersion(exact)) access.requireRead(subject);
  return requireVersion(state, subject, version, flag(request, 'deleted'));
}

function listReferrers(call: Call, subject: string, version: string): number[] {
  const { request, store, access } = call;
  const referrers = store.state
    .referrersOf(readableVersion(call, subject, version))
    .filter(({ id }) => store.state.usesOf(id).some((use) => isListed(call, use.isDeleted)))
    .filter((schema) => access.mayReadSchema(schema));
  return page(
    request,
    referrers.map(({ id }) => id).sort((a, b) => a - b),
  );
}

/** An import keeps its text, so that it gives the same result after the source's `normalize` has been copied. */
function readCandidate(call: Call, subject: string, isImport = false): Promise<Candidate> {
  const { request, store, access } = call;
  const content = readContent(readFields(request), (target) => {
    access.requireRead(target);
    return store.state.latest(target)?.version ?? 1;
  });
  return prepare(call, content, flag(request, 'normalize') || (!isImport && store.state.normalizes(subject)));
}

/** A user who submits the text of an imported file knows it already, and needs the right to refer to it next. */
async function noteAuthor(
  { access, change, owner }: Call,
  version: StoredVersion | undefined,
): Promise<void> {
  if (version !== undefined && owner !== undefined && !access.mayRead(version.subject))
    await change((state) => planCoauthor(state, version, owner));
}

async function lookUp(call: Call, subject: string): Promise<object> {
  call.access.requireAsk(subject);
  const versions = requireVersions(call.store.state, subject, flag(call.request, 'deleted'));
  const found = findVersion(versions, await readCandidate(call, subject));
  if (found === undefined)
    throw new RegistryError(
      'schema-not-found',
      `Subject ${JSON.stringify(subject)} does not have this schema.`,
    );
  await noteAuthor(call, found);
  return versionBody(found, await schemaText(call, found.schema));
}

async function registerVersion(call: Call, subject: string): Promise<object> {
  const { request, access, store } = call;
  // The right that a new version needs is the one to name in the refusal.
  if (!access.mayRegister(subject)) access.requireNewVersion(subject, false);
  const imported = readImported(readFields(request));
  // IDs are common to all subjects, and the highest one would leave none for others.
  if (imported !== undefined) access.require('alter-configs', GLOBAL);
  const isImport = store.state.modeOf(subject) === 'IMPORT';
  try {
    return await addVersion(call, subject, await readCandidate(call, subject, isImport), isImport, imported);
  } catch (error) {
    // Records with the ID of a refused schema exist, and must not be decoded with the next new one.
    if (isImport && imported !== undefined) await call.change((state) => planReservation(state, imported.id));
    throw error;
  }
}

async function addVersion(
  call: Call,
  subject: string,
  candidate: Candidate,
  isImport: boolean,
  imported: Imported | undefined,
): Promise<object> {
  const { store } = call;
  const existing = isImport ? undefined : findVersion(store.state.versions(subject, false), candidate);
  const isRepeated = existing !== undefined && existing.schema.id === imported?.id;
  const { id, guid, version, isNew } = await register(
    call,
    subject,
    candidate,
    isRepeated ? undefined : imported,
  );
  await noteAuthor(call, store.state.version(subject, version));
  if (isNew) call.audit(imported ? 'schema-imported' : 'schema-registered', { subject, version, id });
  return { id, guid, version };
}

/** Needs the rights to import a version and to delete one. */
async function renumber({ request, change, access, audit }: Call, subject: string): Promise<object> {
  access.require('alter-configs', GLOBAL);
  access.requireNewVersion(subject, false);
  access.require('delete', subject);
  const fields = readFields(request);
  const [maxId, maxVersion] = [readPositive(fields, 'maxId'), readPositive(fields, 'maxVersion')];
  const moves = await change((state) => planRenumbering(state, subject, maxId, maxVersion));
  for (const move of moves) audit('schema-renumbered', { subject, ...move });
  return moves;
}

async function checkCompatibility(call: Call, subject: string, versionText?: string): Promise<object> {
  const { request, store, access } = call;
  access.requireAsk(subject);
  const version = versionText === undefined ? undefined : readVersion(versionText);
  const candidate = await readCandidate(call, subject);
  // The messages quote the subject's versions.
  if (!access.mayRead(subject))
    await noteAuthor(call, findVersion(store.state.versions(subject, false), candidate));
  access.requireRead(subject);
  const { state } = store;
  const isFirst = version === 'latest' && state.latest(subject) === undefined;
  const versions =
    version === undefined || isFirst
      ? versionsToCheck(state, subject)
      : [requireVersion(state, subject, version, false)];
  const messages = await findIncompatibilities(call, candidate, state.levelOf(subject), versions);
  return { is_compatible: messages.length === 0, ...(flag(request, 'verbose') && { messages }) };
}

async function deleteSubject({ request, change, access, audit }: Call, subject: string): Promise<number[]> {
  access.require('delete', subject);
  const isPermanent = flag(request, 'permanent');
  const versions = await change((state) => planSubjectDeletion(state, subject, isPermanent));
  audit('schema-deleted', { subject, versions, isPermanent });
  return versions;
}

async function deleteVersion(
  { request, change, access, audit }: Call,
  subject: string,
  text: string,
): Promise<number> {
  access.require('delete', subject);
  const isPermanent = flag(request, 'permanent');
  const version = await change((state) =>
    planVersionDeletion(state, subject, readVersion(text), isPermanent),
  );
  audit('schema-deleted', { subject, versions: [version], isPermanent });
  return version;
}
