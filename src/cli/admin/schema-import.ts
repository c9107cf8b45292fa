// `polylog schemas import`: copies another registry's versions with their IDs, so that existing records stay readable.
import { unsupportedConfigKeys } from '../../features/schemas/registry/config-keys.ts';
import { type AdminClient, REGISTRY_QUOTA_EXCEEDED } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { type Export, type ExportedSettings, readExport, type Version } from './schema-export.ts';
import { ignoring, subjectPath } from './schema-versions.ts';

const NOT_PERMITTED = '42205';
/** This refusal shares its code with others that renumbering would not resolve. */
const NUMBER_TAKEN = 'has another schema';
const COPIED_MODES = ['READWRITE', 'READONLY', 'READONLY_OVERRIDE'];

export interface ImportResult {
  readonly versions: number;
  readonly subjects: number;
  /** New schemas get higher IDs than this. Null if the reservation failed. */
  readonly maxId: number | null;
  readonly failures: readonly string[];
  /** Sentences about what was left or needs attention, although all versions may have been imported. */
  readonly warnings: readonly string[];
}

export async function importSchemas(
  admin: AdminClient,
  source: string,
  io: CliIo,
  renumbers: boolean,
): Promise<ImportResult> {
  return new Import(admin, await readExport(source, io), renumbers).run();
}

class Import {
  readonly #admin: AdminClient;
  readonly #source: Export;
  readonly #renumbers: boolean;
  readonly #failures: string[];
  readonly #warnings: string[];

  constructor(admin: AdminClient, source: Export, renumbers: boolean) {
    this.#admin = admin;
    this.#source = source;
    this.#renumbers = renumbers;
    this.#failures = [...source.failures];
    this.#warnings = [...source.warnings];
  }

  async run(): Promise<ImportResult> {
    const { maxId, versions, settings } = this.#source;
    // First, so that neither a refusal nor an interruption leaves an ID of the source free for another schema.
    const isReserved =
      maxId === 0 ||
      (await this.#attempt(`The reservation of IDs 1 to ${maxId}`, () =>
        this.#admin.request('PUT', '/schemas/max-id', { body: { maxId } }),
      ));
    const imported = await this.#addVersions(versions);
    for (const one of imported.toReversed().filter(({ deleted }) => deleted))
      await this.#attempt(`The deletion of ${nameOf(one)}`, () => this.#delete(one));
    // The whole registry comes last, because it may become read-only.
    for (const [subject, own] of [...settings].reverse()) await this.#copySettings(subject, own);
    const ruled = imported.filter((version) => Object.keys(version['ruleSet'] ?? {}).length > 0);
    if (ruled[0] !== undefined)
      this.#warnings.push(
        `${ruled.length} versions, such as ${nameOf(ruled[0])}, have rules. The hub serves them to clients, but new versions do not inherit them.`,
      );
    return {
      versions: imported.length,
      subjects: new Set(imported.map(({ subject }) => subject)).size,
      maxId: isReserved ? maxId : null,
      failures: this.#failures,
      warnings: this.#warnings,
    };
  }

  async #addVersions(versions: readonly Version[]): Promise<Version[]> {
    const imported: Version[] = [];
    const refused = new Set<string>();
    for (const version of referencesFirst(versions)) {
      const isAdded = await this.#attempt(nameOf(version), async () => {
        // The hub may have another schema under that subject and version, which would change this one's meaning.
        const missing = version.references?.map(nameOf).find((name) => refused.has(name));
        if (missing !== undefined) throw new CommandError(`It refers to ${missing}, which was not imported.`);
        await this.#addOrRenumber(version);
      });
      if (isAdded) imported.push(version);
      else refused.add(nameOf(version));
    }
    return imported;
  }

  /** A producer that registers between the reservation of the IDs and their import takes a version number of the source. */
  async #addOrRenumber(version: Version): Promise<void> {
    try {
      await this.#add(version);
    } catch (error) {
      if (!(error instanceof CommandError) || !error.message.includes(NUMBER_TAKEN)) throw error;
      const path = `${subjectPath(version.subject)}/versions/${version.version}?deleted=true`;
      if ((await this.#admin.request<Version>('GET', path)).id <= this.#source.maxId) throw error;
      if (!this.#renumbers)
        throw new CommandError(`${error.message} To move it after the imported versions, add --renumber.`);
      await this.#renumber(version.subject);
      await this.#add(version);
    }
  }

  async #renumber(subject: string): Promise<void> {
    const { maxId, versions } = this.#source;
    const maxVersion = versions.reduce(
      (max, one) => (one.subject === subject ? Math.max(max, one.version) : max),
      0,
    );
    await this.#inImportMode(subject, async () => {
      const moves = await this.#admin.request<{ from: number; to: number }[]>(
        'POST',
        `${subjectPath(subject)}/renumber`,
        { body: { maxId, maxVersion } },
      );
      for (const { from, to } of moves)
        this.#warnings.push(
          `${nameOf({ subject, version: from })} is now version ${to}, with the same ID. Its compatibility with the imported versions was not checked.`,
        );
    });
  }

  async #add(version: Version): Promise<void> {
    const path = subjectPath(version.subject);
    try {
      await this.#inImportMode(version.subject, () =>
        this.#admin.request('POST', `${path}/versions`, { body: version }),
      );
    } catch (error) {
      if (!(error instanceof CommandError) || error.code !== NOT_PERMITTED) throw error;
      // READONLY_OVERRIDE refuses even a version that an earlier run has imported.
      const found = await this.#admin
        .request<Version>('POST', `${path}?deleted=true`, { body: version })
        .catch(ignoring('40401', '40403'));
      if (found?.id !== version.id || found.version !== version.version) throw error;
    }
  }

  async #delete({ subject, version }: Version): Promise<void> {
    const path = `${subjectPath(subject)}/versions/${version}`;
    await this.#inImportMode(subject, () => this.#admin.request('DELETE', path).catch(ignoring('40406')));
  }

  async #copySettings(subject: string | undefined, { config = {}, mode }: ExportedSettings): Promise<void> {
    const [configPath, modePath] = ['/config', '/mode'].map((root) =>
      subject === undefined ? root : subjectPath(subject, root),
    ) as [string, string];
    const name = subject === undefined ? 'the registry' : `subject ${subject}`;
    const isModeCopied = mode !== undefined && COPIED_MODES.includes(mode);
    const left = [
      ...unsupportedConfigKeys(config),
      ...(mode === undefined || isModeCopied ? [] : [`mode ${mode}`]),
    ];
    if (left.length > 0)
      this.#warnings.push(`These settings of ${name} were not copied: ${left.join(', ')}.`);

    const body = {
      compatibilityLevel: config['compatibilityLevel'] ?? undefined,
      normalize: config['normalize'] ?? undefined,
    };
    if ((body.compatibilityLevel ?? body.normalize) !== undefined)
      await this.#attempt(configPath, async () => {
        const current = await this.#admin
          .request<ExportedSettings['config']>('GET', configPath)
          .catch(ignoring('40408'));
        if (Object.entries(body).every(([key, value]) => value === undefined || value === current?.[key]))
          return;
        const put = () => this.#admin.request('PUT', configPath, { body });
        await (subject === undefined ? put() : this.#inImportMode(subject, put));
      });

    // The default mode must not unlock a hub that its operator has made read-only.
    if (
      !isModeCopied ||
      (mode === 'READWRITE' && (this.#source.settings.get(undefined)?.mode ?? mode) === mode)
    )
      return;
    const isSet = await this.#attempt(modePath, () =>
      this.#admin.request('PUT', modePath, { body: { mode } }),
    );
    if (isSet && subject === undefined)
      this.#warnings.push(
        `The registry is now ${mode}, like its source. To accept new schemas, run: polylog schemas config --mode readwrite`,
      );
  }

  /** The subject is in IMPORT mode only for this request, so an interruption affects at most one. */
  async #inImportMode(subject: string, request: () => Promise<unknown>): Promise<void> {
    const admin = this.#admin;
    const modePath = subjectPath(subject, '/mode');
    const before = await admin.request<{ mode: string }>('GET', modePath).catch(ignoring('40409'));
    await admin.request('PUT', `${modePath}?force=true`, { body: { mode: 'IMPORT' } });
    try {
      await request();
    } finally {
      if (before === undefined || before.mode === 'IMPORT') await admin.request('DELETE', modePath);
      else await admin.request('PUT', modePath, { body: before });
    }
  }

  /** A refused item does not stop the others. */
  async #attempt(name: string, action: () => Promise<unknown>): Promise<boolean> {
    try {
      await action();
      return true;
    } catch (error) {
      if (!(error instanceof CommandError) || error.exitCode === EXIT.unreachable) throw error;
      // These would refuse every other item too.
      if (error.code === '40101' || error.code === REGISTRY_QUOTA_EXCEEDED) throw error;
      this.#failures.push(`${name}: ${error.message}`);
      return false;
    }
  }
}

function nameOf({ subject, version }: Pick<Version, 'subject' | 'version'>): string {
  return `${subject} version ${version}`;
}

function referencesFirst(versions: readonly Version[]): Version[] {
  const pending = new Map(versions.map((version) => [nameOf(version), version]));
  const ordered: Version[] = [];
  const visit = (name: string): void => {
    const version = pending.get(name);
    if (version === undefined) return;
    pending.delete(name);
    for (const reference of version.references ?? []) visit(nameOf(reference));
    ordered.push(version);
  };
  for (const name of pending.keys()) visit(name);
  return ordered;
}
