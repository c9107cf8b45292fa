// Reads the source of `schemas import`: another registry, or a file with its versions.
import * as z from 'zod';
import { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { readImportFile } from './import-file.ts';
import { readJsonItems } from './json-items.ts';
import { ignoring, subjectPath } from './schema-versions.ts';

/** Confluent's registry and Polylog end the response of `GET /schemas` after this many versions, without saying so. */
const LISTED_VERSIONS_MAX = 1000;

const versionSchema = z.looseObject({
  subject: z.string(),
  version: z.int().positive(),
  id: z.int().positive(),
  schema: z.string(),
  references: z.array(z.object({ name: z.string(), subject: z.string(), version: z.int() })).nullish(),
  deleted: z.boolean().nullish(),
});

export type Version = z.infer<typeof versionSchema>;

export interface ExportedSettings {
  /** The response of `GET /config`. */
  readonly config: Readonly<Record<string, unknown>> | undefined;
  readonly mode: string | undefined;
}

export interface Export {
  readonly versions: readonly Version[];
  /** The highest ID that the source is known to have assigned, or 0. */
  readonly maxId: number;
  /** By subject. The key of the whole registry is undefined. */
  readonly settings: ReadonlyMap<string | undefined, ExportedSettings>;
  /** Sentences about versions that may be missing. */
  readonly failures: readonly string[];
  /** Sentences about anything else that could not be read. */
  readonly warnings: readonly string[];
}

export function readExport(source: string, io: CliIo): Promise<Export> {
  if (/^[\w.-]+:\d+\/?$/.test(source))
    throw new CommandError(
      `"${source}" lacks a scheme. Use http://${source} or https://${source}.`,
      EXIT.usage,
    );
  return /^https?:\/\//.test(source) ? new SourceRegistry(source, io).read() : readFile(source, io);
}

async function readFile(file: string, io: CliIo): Promise<Export> {
  const name = file === '-' ? 'standard input' : file;
  const { items, lastPageLength } = readJsonItems(await readImportFile(file, io), name);
  const versions = items.map(({ value, line }) => parseVersion(value, `${name}:${line}`));
  const isCut = lastPageLength > 0 && lastPageLength % LISTED_VERSIONS_MAX === 0;
  const cut =
    `${name} ends with a full page of ${LISTED_VERSIONS_MAX} versions, so the registry probably has more, whose IDs are not reserved. ` +
    `Import from its URL, or append the response of GET /schemas?deleted=true&offset=${versions.length} to the file, even if it is [].`;
  return {
    versions,
    maxId: highestId(versions),
    settings: new Map(),
    failures: isCut ? [cut] : [],
    warnings: [
      "A file has no compatibility levels, modes or normalize settings. To copy them, import from the registry's URL.",
    ],
  };
}

/** The hub's credentials are never sent to the source. */
class SourceRegistry {
  readonly #client: AdminClient;
  readonly #warnings = new Set<string>();

  constructor(url: string, io: CliIo) {
    const [, user, password] = /^([^:]*):(.*)$/s.exec(io.environment['POLYLOG_SOURCE_AUTH'] ?? '') ?? [];
    this.#client = new AdminClient({ admin: url, output: 'json' }, { user, password, tls: undefined }, io);
  }

  async read(): Promise<Export> {
    try {
      const settings = new Map([[undefined as string | undefined, await this.#settingsOf(undefined)]]);
      const versions: Version[] = [];
      for (const subject of await this.#subjects()) {
        versions.push(...(await this.#versionsOf(subject)));
        settings.set(subject, await this.#settingsOf(subject));
      }
      return {
        versions,
        maxId: await this.#maxId(versions),
        settings,
        failures: [],
        warnings: [...this.#warnings],
      };
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      const reason =
        error.code === '40101' ? 'set POLYLOG_SOURCE_AUTH to a valid user:password' : error.message;
      throw new CommandError(`Cannot read the registry at ${this.#client.baseUrl}: ${reason}`);
    }
  }

  /** A registry may end the list at a limit, and may ignore `offset`. */
  async #subjects(): Promise<Set<string>> {
    const subjects = new Set(await this.#list<string>('/subjects?deleted=true'));
    for (let known = 0; known < subjects.size;) {
      known = subjects.size;
      for (const subject of await this.#list<string>(`/subjects?deleted=true&offset=${known}`))
        subjects.add(subject);
    }
    return subjects;
  }

  async #versionsOf(subject: string): Promise<Version[]> {
    const path = `${subjectPath(subject)}/versions`;
    const live = (await this.#list<number>(path).catch(ignoring('40401'))) ?? [];
    const versions: Version[] = [];
    for (const number of await this.#list<number>(`${path}?deleted=true`)) {
      const item = await this.#client.request('GET', `${path}/${Number(number)}?deleted=true`);
      versions.push({ ...parseVersion(item, `${path}/${number}`), deleted: !live.includes(number) });
    }
    return versions;
  }

  async #settingsOf(subject: string | undefined): Promise<ExportedSettings> {
    const pathOf = (root: string) => (subject === undefined ? root : subjectPath(subject, root));
    const config = await this.#client
      .request<ExportedSettings['config']>('GET', pathOf('/config'))
      .catch(ignoring('40401', '40408'));
    const mode = await this.#optional<{ mode?: string }>(pathOf('/mode'), 'Some modes were not copied');
    return { config, mode: mode?.mode };
  }

  /** Includes the IDs of subjects that the login may not see, and of schemas that were deleted permanently. */
  async #maxId(versions: readonly Version[]): Promise<number> {
    const highest = highestId(versions);
    if (highest === 0) return 0;
    const path = `/schemas/ids/${highest}?fetchMaxId=true`;
    const reply = await this.#optional<{ maxId?: unknown }>(
      path,
      'Only the IDs of the listed versions were reserved',
    );
    return Number.isInteger(reply?.maxId) ? Math.max(highest, Number(reply?.maxId)) : highest;
  }

  /** Reads a route that not every compatible registry has. */
  async #optional<Body>(path: string, consequence: string): Promise<Body | undefined> {
    try {
      return await this.#client.request<Body>('GET', path);
    } catch (error) {
      if (!(error instanceof CommandError) || error.exitCode === EXIT.unreachable) throw error;
      if (!['40401', '40409'].includes(error.code ?? ''))
        this.#warnings.add(
          `${consequence}, because the source refused GET /${path.split('/')[1]}${error.code ? ` with error ${error.code}` : ''}.`,
        );
      return undefined;
    }
  }

  async #list<Item>(path: string): Promise<Item[]> {
    const items = await this.#client.request<Item[]>('GET', path);
    if (Array.isArray(items)) return items;
    throw new CommandError(`${path} did not return a list.`);
  }
}

function highestId(versions: readonly Version[]): number {
  return versions.reduce((highest, { id }) => Math.max(highest, id), 0);
}

function parseVersion(item: unknown, place: string): Version {
  const { data, error } = versionSchema.safeParse(item);
  if (data !== undefined) return data;
  const { path, message } = error.issues[0]!;
  throw new CommandError(
    `${place}: this is not a schema version: ${path.length > 0 ? `"${path.join('.')}": ` : ''}${message}. ` +
      'Each needs a "subject", a numeric "version" and "id", and a "schema" as a string, as in the response of GET /schemas.\nNothing was imported.',
  );
}
