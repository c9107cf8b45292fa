// `polylog schemas import`: copies another registry's versions with their IDs, so that existing records stay readable.
import * as z from 'zod';
import { AdminClient, REGISTRY_QUOTA_EXCEEDED } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { readImportFile } from './import-file.ts';
import { ignoring, subjectPath } from './schema-versions.ts';

const versionSchema = z.looseObject({
  subject: z.string(),
  version: z.int().positive(),
  id: z.int().positive(),
  schema: z.string(),
  references: z.array(z.object({ name: z.string(), subject: z.string(), version: z.int() })).nullish(),
  deleted: z.boolean().nullish(),
});

type Version = z.infer<typeof versionSchema>;

interface Export {
  readonly versions: readonly Version[];
  /** Compatibility levels by the path that sets them. */
  readonly levels: ReadonlyMap<string, string>;
}

export interface ImportResult {
  readonly versions: number;
  readonly subjects: number;
  readonly failures: readonly string[];
}

export async function importSchemas(admin: AdminClient, source: string, io: CliIo): Promise<ImportResult> {
  const { versions, levels } = /^https?:\/\//.test(source)
    ? await readRegistry(source, io)
    : await readFile(source, io);
  const failures: string[] = [];
  /** A refused item does not stop the others. */
  async function attempt(name: string, action: () => Promise<unknown>): Promise<boolean> {
    try {
      await action();
      return true;
    } catch (error) {
      if (!(error instanceof CommandError) || error.exitCode === EXIT.unreachable) throw error;
      // These would refuse every other item too.
      if (error.code === '40101' || error.code === REGISTRY_QUOTA_EXCEEDED) throw error;
      failures.push(`${name}: ${error.message}`);
      return false;
    }
  }
  const nameOf = ({ subject, version }: Version) => `${subject} version ${version}`;

  const imported: Version[] = [];
  for (const version of referencesFirst(versions))
    if (await attempt(nameOf(version), () => importVersion(admin, version))) imported.push(version);
  for (const one of imported.toReversed().filter(({ deleted }) => deleted))
    await attempt(`The deletion of ${nameOf(one)}`, () =>
      admin.request('DELETE', `${subjectPath(one.subject)}/versions/${one.version}`).catch(ignoring('40406')),
    );
  for (const [path, compatibility] of levels)
    await attempt(path, () => admin.request('PUT', path, { body: { compatibility } }));
  return {
    versions: imported.length,
    subjects: new Set(imported.map(({ subject }) => subject)).size,
    failures,
  };
}

/** The subject is in IMPORT mode only for this request, so an interruption affects at most one. */
async function importVersion(admin: AdminClient, version: Version): Promise<void> {
  const modePath = subjectPath(version.subject, '/mode');
  const before = await admin.request<{ mode: string }>('GET', modePath).catch(ignoring('40409'));
  await admin.request('PUT', `${modePath}?force=true`, { body: { mode: 'IMPORT' } });
  try {
    await admin.request('POST', `${subjectPath(version.subject)}/versions`, { body: version });
  } finally {
    if (before === undefined || before.mode === 'IMPORT') await admin.request('DELETE', modePath);
    else await admin.request('PUT', modePath, { body: before });
  }
}

function referencesFirst(versions: readonly Version[]): Version[] {
  const keyOf = ({ subject, version }: { subject: string; version: number }) => `${version} ${subject}`;
  const pending = new Map(versions.map((version) => [keyOf(version), version]));
  const ordered: Version[] = [];
  const visit = (key: string): void => {
    const version = pending.get(key);
    if (version === undefined) return;
    pending.delete(key);
    for (const reference of version.references ?? []) visit(keyOf(reference));
    ordered.push(version);
  };
  for (const key of pending.keys()) visit(key);
  return ordered;
}

/** Accepts a JSON array, or one version per line. */
async function readFile(file: string, io: CliIo): Promise<Export> {
  const text = (await readImportFile(file, io)).trim();
  let items: unknown[];
  try {
    items = (text.startsWith('[') ? [text] : text.split(/\n+/)).flatMap((part) => JSON.parse(part));
  } catch (error) {
    throw new CommandError(`${file} is not JSON: ${(error as Error).message}`);
  }
  return {
    versions: items.map((item, index) => parseVersion(item, `${file}, item ${index + 1}`)),
    levels: new Map(),
  };
}

/** Uses only routes that every compatible registry has. The hub's credentials are never sent to the source. */
async function readRegistry(url: string, io: CliIo): Promise<Export> {
  const [, user, password] = /^([^:]*):(.*)$/s.exec(io.environment['POLYLOG_SOURCE_AUTH'] ?? '') ?? [];
  const registry = new AdminClient({ admin: url, output: 'json' }, { user, password, tls: undefined }, io);
  const versions: Version[] = [];
  const levels = new Map<string, string>();
  const get = <Body>(path: string) => registry.request<Body>('GET', path);
  const list = async <Item>(path: string): Promise<Item[]> => {
    const items = await get<Item[]>(path);
    if (Array.isArray(items)) return items;
    throw new CommandError(`${path} did not return a list.`);
  };
  const readLevel = async (path: string): Promise<void> => {
    const config = await get<{ compatibilityLevel?: string }>(path).catch(ignoring('40401', '40408'));
    if (config?.compatibilityLevel !== undefined) levels.set(path, config.compatibilityLevel);
  };
  try {
    await readLevel('/config');
    for (const subject of await list<string>('/subjects?deleted=true')) {
      const path = `${subjectPath(subject)}/versions`;
      const live = (await list<number>(path).catch(ignoring('40401'))) ?? [];
      for (const number of await list<number>(`${path}?deleted=true`)) {
        const version = parseVersion(
          await get(`${path}/${Number(number)}?deleted=true`),
          `${path}/${number}`,
        );
        versions.push({ ...version, deleted: !live.includes(number) });
      }
      await readLevel(subjectPath(subject, '/config'));
    }
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    const reason =
      error.code === '40101' ? 'set POLYLOG_SOURCE_AUTH to a valid user:password' : error.message;
    throw new CommandError(`Cannot read the registry at ${registry.baseUrl}: ${reason}`);
  }
  return { versions, levels };
}

function parseVersion(item: unknown, place: string): Version {
  const { data, error } = versionSchema.safeParse(item);
  if (data !== undefined) return data;
  throw new CommandError(
    `${place} is not a schema version: ${z.prettifyError(error)}\nNothing was imported.`,
  );
}
