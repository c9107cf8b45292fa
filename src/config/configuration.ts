// Holds the configuration of a running hub and reloads it. An invalid file changes nothing.
import { setTimeout as sleep } from 'node:timers/promises';
import { auditChange } from '../../protocols/access/audit.ts';
import type { Logger } from '../../protocols/port/index.ts';
import type { BrokerConfig } from './broker-config.ts';
import { tlsFileDigests } from './certificate-checks.ts';
import { diffConfigs } from './changes.ts';
import { type EffectiveValue, effectiveValues } from './effective.ts';
import type { Environment } from './interpolation.ts';
import { type ConfigResult, type LoadedConfig, type LoadOptions, loadConfig, readConfig } from './load.ts';
import { PartlyAppliedError } from './partly-applied.ts';
import { type LogConfig, resolveBroker } from './resolve.ts';
import { modeChangeProblem } from './security-mode.ts';
import { type ConfigIssue, formatIssue, formatSource, sourceOf } from './sources.ts';

/** Each step of a reload runs cold code for tens of milliseconds. A message needs several turns between them. */
const STEP_PAUSE_MS = 20;

export interface ReloadLists {
  readonly applied: readonly string[];
  /** Keys that changed in the file but keep their old value until a restart. */
  readonly needsRestart: readonly string[];
  readonly unchanged: readonly string[];
}

/** A failed reload lists in `applied` any changes that took effect before the failure, such as a disk error. */
export type ReloadResult =
  | (ReloadLists & { readonly issues?: undefined; readonly warning?: string })
  | { readonly issues: readonly ConfigIssue[]; readonly applied: readonly string[] };

export interface ReloadOptions {
  /** In a cluster, stores the file's cluster-wide settings even if the cluster has newer ones. */
  readonly force?: boolean;
}

/** The part of a reload's result that a comparison of the two files does not show. */
export interface ReloadEffects {
  readonly warning?: string;
  /** Cluster-wide sections that were stored, and that had differed from the previous file too. */
  readonly sections?: readonly string[];
}

export interface ValueInEffect extends EffectiveValue {
  /** The value in the file, if it takes effect only after a restart. */
  readonly pending?: unknown;
}

export interface ConfigurationOptions {
  readonly loaded: LoadedConfig;
  readonly options: LoadOptions;
  /**
   * Applies a configuration. If it throws, nothing has changed except the keys that a PartlyAppliedError lists. The
   * error message is shown to the operator, and so is a returned warning.
   */
  apply(broker: BrokerConfig, log: LogConfig, options: ReloadOptions): Promise<ReloadEffects | undefined>;
  readonly log: Logger;
}

export class Configuration {
  readonly file: string;
  /** False for an embedded hub, which has no file to reload. */
  readonly isFile: boolean;
  /** Reload counts by result. */
  readonly reloads = { applied: 0, refused: 0 };
  /** Undefined until the first reload. */
  lastReload: ReloadResult | undefined;
  readonly #options: LoadOptions;
  readonly #log: Logger;
  readonly #apply: ConfigurationOptions['apply'];
  #loaded: LoadedConfig;
  /** Digests of the TLS files as of startup or the last successful reload, used to detect changed content. */
  #tlsDigests: ReadonlyMap<string, string>;
  #effectiveValues: ReadonlyMap<string, ValueInEffect>;
  /** Serializes reloads. */
  #reloading: Promise<unknown> = Promise.resolve();

  constructor({ loaded, options, apply, log }: ConfigurationOptions) {
    this.file = loaded.file;
    this.isFile = options.isEmbedded !== true;
    this.#options = options;
    this.#apply = apply;
    this.#log = log;
    this.#loaded = loaded;
    this.#tlsDigests = tlsFileDigests(loaded);
    this.#effectiveValues = new Map(effectiveValues(loaded.raw).map((value) => [value.key, value]));
  }

  /** Returns the values in schema order, with secrets redacted. */
  values(): readonly ValueInEffect[] {
    return [...this.#effectiveValues.values()];
  }

  /** Validation and apply failures are returned as issues, not thrown. */
  reload(options: ReloadOptions = {}): Promise<ReloadResult> {
    const reloaded = this.#reloading.then(() => this.#reload(options));
    this.#reloading = reloaded.then(
      (result) => this.#report(result),
      () => undefined, // the caller handles the rejection
    );
    return reloaded;
  }

  /**
   * Performs a dry run of a reload with `text`. Variables that the current file does not reference are treated as
   * unset, so that the caller cannot read the rest of the environment. Variables that hold a password are set only for
   * secret keys, because errors quote the values of other keys.
   */
  check(text: string): ReloadResult {
    const environment = this.#environmentInUse();
    const publicEnvironment = Object.fromEntries(
      [...this.#loaded.raw.variables].map((name) => [name, environment[name]]),
    );
    const result = this.#requireSameSecurityMode(
      readConfig(text, { ...this.#reloadOptions(), environment, publicEnvironment }),
    );
    if (result.issues !== undefined) return { issues: result.issues, applied: [] };
    return toReloadLists(diffConfigs(this.#loaded.validated, result.config.validated));
  }

  /**
   * Returns the load options for a reload. If the running file has listeners, the new one must too: a file without any
   * was probably truncated, and applying it would disconnect clients and reset retention.
   */
  #reloadOptions(): LoadOptions {
    const requiresListener = sourceOf(this.#loaded.raw, ['listener']).kind !== 'default';
    return { ...this.#options, requiresListener };
  }

  /**
   * Rejects a configuration that turns security on or off. The broker checks this too, but does not see listener
   * changes that are deferred until a restart.
   */
  #requireSameSecurityMode(result: ConfigResult): ConfigResult {
    const message = result.config && modeChangeProblem(this.#loaded.broker, result.config.broker);
    if (message === undefined) return result;
    return { issues: [{ source: { kind: 'file', file: this.file, line: undefined }, key: '', message }] };
  }

  async #reload(options: ReloadOptions): Promise<ReloadResult> {
    const result = this.#requireSameSecurityMode(await loadConfig(this.#reloadOptions()));
    if (result.issues !== undefined) return { issues: result.issues, applied: [] };
    const next = result.config;
    await sleep(STEP_PAUSE_MS);
    const changes = diffConfigs(this.#loaded.validated, next.validated);
    const locate = (path: readonly (string | number)[]) => formatSource(sourceOf(next.raw, path));
    const broker = resolveBroker(changes.merged, this.#options.workingDirectory, locate);
    const values = this.#valuesAfterReload(next, new Set(changes.needsRestart));
    await sleep(STEP_PAUSE_MS);
    let effects: ReloadEffects | undefined;
    try {
      effects = await this.#apply(broker, changes.merged.log, options);
    } catch (error) {
      const message = error instanceof Error ? error.message : String(error);
      const source = { kind: 'file', file: this.file, line: undefined } as const;
      const applied = error instanceof PartlyAppliedError ? error.applied : [];
      return { issues: [{ source, key: '', message }], applied };
    }
    this.#effectiveValues = values;
    this.#loaded = { ...next, validated: changes.merged, broker };
    for (const warning of next.warnings) this.#log.warn('config-warning', { problem: formatIssue(warning) });
    const { warning, sections = [] } = effects ?? {};
    return {
      ...includeSections(this.#includeChangedTlsFiles(changes), sections),
      ...(warning && { warning }),
    };
  }

  /** Reports a TLS setting as applied if its path is the same but the file's content has changed. */
  #includeChangedTlsFiles({ applied, needsRestart, unchanged }: ReloadLists): ReloadLists {
    const previousDigests = this.#tlsDigests;
    this.#tlsDigests = tlsFileDigests(this.#loaded);
    const hasChanged = (key: string) => this.#tlsDigests.get(key) !== previousDigests.get(key);
    return {
      applied: [...applied, ...unchanged.filter(hasChanged)],
      needsRestart,
      unchanged: unchanged.filter((key) => !hasChanged(key)),
    };
  }

  #report(result: ReloadResult): void {
    this.lastReload = result;
    if (result.applied.length > 0)
      auditChange(this.#log, undefined, 'config-applied', { keys: result.applied });
    this.reloads[result.issues === undefined ? 'applied' : 'refused']++;
    if (result.issues !== undefined) {
      const problems = result.issues.map(formatIssue);
      const { applied } = result;
      this.#log.error('config-refused', {
        file: this.file,
        problems,
        ...(applied.length === 0 ? {} : { applied }),
      });
      return;
    }
    const { applied, needsRestart, unchanged } = result;
    this.#log.info('config-reloaded', {
      file: this.file,
      applied,
      needsRestart,
      unchanged: unchanged.length,
    });
  }

  /** Returns the new file's values, keeping the old value of each key that needs a restart. */
  #valuesAfterReload(
    next: LoadedConfig,
    deferredKeys: ReadonlySet<string>,
  ): ReadonlyMap<string, ValueInEffect> {
    const isDeferred = (key: string) =>
      [...deferredKeys].some((deferred) => key === deferred || key.startsWith(`${deferred}.`));
    const after = effectiveValues(next.raw).flatMap((value): ValueInEffect[] => {
      if (!isDeferred(value.key)) return [value];
      const { pending: _, ...before } = this.#effectiveValues.get(value.key) ?? {};
      return 'key' in before ? [{ ...(before as EffectiveValue), pending: value.value }] : [];
    });
    const removed = [...this.#effectiveValues.values()].filter(
      ({ key }) => isDeferred(key) && !after.some((value) => value.key === key),
    );
    return new Map([...after, ...removed].map((value) => [value.key, value]));
  }

  #environmentInUse(): Environment {
    const referencedNames = new Set([...this.#loaded.raw.variables, ...this.#loaded.raw.secretVariables]);
    const variables = Object.entries(this.#options.environment);
    return Object.fromEntries(
      variables.filter(([name]) => name.startsWith('POLYLOG__') || referencedNames.has(name)),
    );
  }
}

/** Reports the sections as applied, unless a key in them already is. */
function includeSections(lists: ReloadLists, sections: readonly string[]): ReloadLists {
  const isIn = (key: string, section: string) => `${key}.`.startsWith(`${section}.`);
  const added = sections.filter((section) => !lists.applied.some((key) => isIn(key, section)));
  return {
    ...lists,
    applied: [...lists.applied, ...added],
    unchanged: lists.unchanged.filter((key) => !added.some((section) => isIn(key, section))),
  };
}

function toReloadLists({ applied, needsRestart, unchanged }: ReloadLists): ReloadLists {
  return { applied, needsRestart, unchanged };
}
