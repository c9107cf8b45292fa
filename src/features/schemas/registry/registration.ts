// Looks up, checks and registers the schema in a request. Parsing and comparing happen before the write is planned, so
// that one user's slow schemas do not hold up the changes of others.

import type { Owner } from '../../../../protocols/access/owners.ts';
import type { JobInput, JobName, JobResult, SchemaSource, SchemaTexts } from '../worker/jobs.ts';
import { invalidSchema, RegistryError } from './errors.ts';
import { REFERENCES_MAX, SCHEMA_BYTES_MAX } from './limits.ts';
import {
  describeExisting,
  type Imported,
  planVersion,
  type Registered,
  requireRegistrationMode,
} from './plans.ts';
import { type CompatibilityLevel, identify, type SchemaContent } from './records.ts';
import { sourceOf } from './sources.ts';
import type { RegistryState, StoredSchema, StoredVersion } from './state.ts';
import type { RegistryStore } from './store.ts';
import type { SubjectAccess } from './subject-access.ts';

const REASONS_MAX = 20;
const ATTEMPTS_MAX = 20;

export interface Context {
  readonly store: Pick<RegistryStore, 'state'>;
  /** {@link RegistryStore.change} within the caller's quota. */
  readonly change: RegistryStore['change'];
  /** Runs a job in the schema worker, in the caller's turn. */
  readonly run: <Name extends JobName>(name: Name, input: JobInput<Name>) => Promise<JobResult<Name>>;
  readonly access: SubjectAccess;
  readonly owner: Owner;
}

export interface Candidate {
  /** In the form to store. */
  readonly content: SchemaContent;
  readonly source: SchemaSource;
  readonly parsed: SchemaTexts;
  /** The schemas that the references named when it was parsed. */
  readonly referenced: readonly (StoredSchema | undefined)[];
}

export async function prepare(
  { store: { state }, access, run }: Context,
  submitted: SchemaContent,
  isNormalized: boolean,
): Promise<Candidate> {
  const referenced = submitted.references.map(
    ({ subject, version }) => state.version(subject, version)?.schema,
  );
  requireReadableReferences(state, access, submitted);
  const source = sourceOf(state, submitted);
  const parsed = await run('parse', source);
  const references = isNormalized
    ? submitted.references.toSorted((a, b) => Number(a.name > b.name) - Number(a.name < b.name))
    : submitted.references;
  const content = { ...submitted, references, text: isNormalized ? parsed.normalized : parsed.canonical };
  const { bytes } = identify(content);
  if (bytes > SCHEMA_BYTES_MAX)
    throw new RegistryError('too-large', `The schema has ${bytes} bytes; the limit is ${SCHEMA_BYTES_MAX}.`);
  return {
    content,
    source,
    parsed,
    referenced: references.map((one) => referenced[submitted.references.indexOf(one)]),
  };
}

/** Includes indirect references: the readers of the new schema may read them, and error messages can quote them. */
function requireReadableReferences(state: RegistryState, access: SubjectAccess, root: SchemaContent): void {
  const reached = new Set([root]);
  const checked = new Set<StoredVersion>();
  for (const { references } of reached) {
    for (const { subject, version } of references) {
      const target = state.version(subject, version);
      if (target !== undefined && checked.has(target)) continue;
      if (target === undefined || !access.mayReadVersion(target)) access.requireRead(subject);
      if (target === undefined) continue;
      checked.add(target);
      reached.add(target.schema);
    }
    // `sourceOf` refuses the schema.
    if (reached.size > REFERENCES_MAX + 1) return;
  }
}

/** The highest version with this schema. Metadata and rules are compared only if the request has them. */
export function findVersion(
  versions: readonly StoredVersion[],
  { content, parsed }: Candidate,
): StoredVersion | undefined {
  // The request's parts can be large, so they are serialised once.
  const matcher = (asked: unknown) => {
    const json = JSON.stringify(asked);
    return (stored: unknown) => asked === undefined || json === JSON.stringify(stored);
  };
  const referencesOf = ({ references }: SchemaContent) => references.map((one) => JSON.stringify(one)).sort();
  const hasReferences = matcher(referencesOf(content));
  const hasMetadata = matcher(content.metadata);
  const hasRuleSet = matcher(content.ruleSet);
  return versions.findLast(
    ({ schema }) =>
      schema.type === content.type &&
      (schema.text === content.text || schema.text === parsed.canonical) &&
      hasReferences(referencesOf(schema)) &&
      hasMetadata(schema.metadata) &&
      hasRuleSet(schema.ruleSet),
  );
}

/** The versions that a new one must be compatible with, latest first. */
export function versionsToCheck(state: RegistryState, subject: string): readonly StoredVersion[] {
  const level = state.levelOf(subject);
  if (level === 'NONE') return [];
  const versions = state.versions(subject, false).toReversed();
  return level.endsWith('_TRANSITIVE') ? versions : versions.slice(0, 1);
}

/** The reasons against the first of `versions` that is incompatible; empty if none is. */
export async function findIncompatibilities(
  { store, run }: Context,
  { source }: Candidate,
  level: CompatibilityLevel,
  versions: readonly StoredVersion[],
): Promise<string[]> {
  if (level === 'NONE') return [];
  for (const { version, schema } of versions) {
    if (schema.type !== source.type)
      return [`Version ${version} has the type ${schema.type}, not ${source.type}.`];
    const old = sourceOf(store.state, schema);
    const backward = level.startsWith('FORWARD') ? [] : await run('compare', { reader: source, writer: old });
    const forward = level.startsWith('BACKWARD') ? [] : await run('compare', { reader: old, writer: source });
    const reasons = [
      ...backward.map((reason) => `The new schema cannot read data of version ${version}: ${reason}`),
      ...forward.map((reason) => `Version ${version} cannot read data of the new schema: ${reason}`),
    ];
    if (reasons.length > 0) return reasons.slice(0, REASONS_MAX);
  }
  return [];
}

export async function register(
  context: Context,
  subject: string,
  candidate: Candidate,
  imported: Imported | undefined,
): Promise<Registered> {
  const { store, change, owner } = context;
  const passed = new Set<string>();
  const checkKey = (state: RegistryState, { schema }: StoredVersion) =>
    `${state.levelOf(subject)} ${schema.fingerprint}`;
  const unchecked = (state: RegistryState) =>
    imported
      ? []
      : versionsToCheck(state, subject).filter((version) => !passed.has(checkKey(state, version)));
  const existingIn = (state: RegistryState) =>
    imported ? undefined : findVersion(state.versions(subject, false), candidate);

  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    // Serializers register on every start, which must work in read-only mode and without a leader.
    const existing = existingIn(store.state);
    if (existing !== undefined) return describeExisting(existing);
    if (attempt === 0 && imported === undefined) await refuseNewDefects(context, subject, candidate);
    const registered = await change((state) => {
      if (existingIn(state) !== undefined) return { changes: [], result: undefined };
      requireAdmissible(context, state, subject, candidate, imported !== undefined);
      if (unchecked(state).length > 0) return { changes: [], result: undefined };
      return planVersion(state, subject, candidate.content, owner, imported);
    });
    if (registered !== undefined) return registered;
    if (existingIn(store.state) !== undefined) continue;

    const level = store.state.levelOf(subject);
    const versions = unchecked(store.state);
    const keys = versions.map((version) => checkKey(store.state, version));
    const reasons = await findIncompatibilities(context, candidate, level, versions);
    if (reasons.length > 0)
      throw new RegistryError(
        'incompatible',
        `The schema is incompatible with subject ${JSON.stringify(subject)} at level ${level}. ${reasons.join('; ')}`,
      );
    for (const key of keys) passed.add(key);
  }
  // The message is also listed as a problem, to users who may not see the subject.
  throw new RegistryError('timeout', 'The subject kept changing during the check; retry.');
}

/** Imported schemas can have defects. Their producers must be able to use them on other topics, and to evolve them. */
async function refuseNewDefects(
  { store: { state }, run }: Context,
  subject: string,
  { content, parsed: { defects } }: Candidate,
): Promise<void> {
  if (defects.length === 0 || state.byFingerprint(identify(content).fingerprint) !== undefined) return;
  const latest = state.latest(subject)?.schema;
  const inherited = new Set(latest && (await run('parse', sourceOf(state, latest))).defects);
  const defect = defects.find((one) => !inherited.has(one));
  if (defect !== undefined) throw invalidSchema(defect);
}

function requireAdmissible(
  { access, owner }: Context,
  state: RegistryState,
  subject: string,
  { content, referenced }: Candidate,
  isImport: boolean,
): void {
  const [first] = state.versions(subject);
  access.requireNewVersion(subject, first === undefined || first.owner === owner);
  requireRegistrationMode(state, subject, isImport);
  for (const [index, reference] of content.references.entries()) {
    if (reference.subject !== subject) access.requireReference(reference.subject);
    const target = state.version(reference.subject, reference.version);
    if (target === undefined || target.schema !== referenced[index] || (target.isDeleted && !isImport))
      throw invalidSchema(
        `It refers to version ${reference.version} of subject ${JSON.stringify(reference.subject)}, which was deleted.`,
      );
  }
}
