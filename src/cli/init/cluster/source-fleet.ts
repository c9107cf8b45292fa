// Reads the directory of a single-node fleet, with its owner's changes, as the template of every machine.
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { expandHome } from '../../../config/data-directory.ts';
import { CONFIG_DIR_VARIABLE, type Environment } from '../../../config/interpolation.ts';
import { type LoadedConfig, readConfig, readConfigFile } from '../../../config/load.ts';
import { configSchema } from '../../../config/schema.ts';
import { type Path, type SchemaNode, schemaTree } from '../../../config/schema-tree.ts';
import { dottedKey, formatIssue, isTable } from '../../../config/sources.ts';
import { literalAt, setLiteral } from '../../../config/toml-edit.ts';
import { CommandError } from '../../command-error.ts';
import { besideConfig } from '../secure-setup.ts';
import { HUB_FILES } from './layout.ts';

export interface SourceFleet {
  readonly config: LoadedConfig;
  /** The configuration, in which the paths of {@link files} are relative to its own directory. */
  readonly text: string;
  /** ca.pem and the other files in the directory that the configuration names, by relative path. */
  readonly files: ReadonlyMap<string, Buffer>;
  /** The settings that need the owner's attention on the other machines. */
  readonly warnings: readonly string[];
}

/** @throws CommandError */
export async function readFleet(directory: string, environment: Environment): Promise<SourceFleet> {
  const fleet = await readDirectory(directory, environment);
  if (fleet.config.validated.cluster === undefined) return fleet;
  throw new CommandError(
    `${fleet.config.file} already belongs to a cluster. Name the directory of a single node.`,
  );
}

/** Also reads the directory of a cluster's machine. @throws CommandError */
export async function readDirectory(directory: string, environment: Environment): Promise<SourceFleet> {
  const file = path.join(directory, 'polylog.toml');
  const original = await readConfigFile(file, directory);
  if (typeof original !== 'string') throw new CommandError(formatIssue(original));
  const config = parseConfig(original, file, environment);
  const { raw, validated } = config;
  if (!existsSync(path.join(directory, 'ca.pem')))
    throw new CommandError(
      `${directory} has no ca.pem. Name a directory that polylog init --fleet or --secure wrote.`,
    );

  let text = original.replaceAll('\r\n', '\n');
  const files = new Map([['ca.pem', readFileSync(path.join(directory, 'ca.pem'))]]);
  const warnings: string[] = [];
  const homes = [directory, ...formerHomes(config, directory)];
  for (const [key, value] of pathSettings(raw.values, schemaTree(configSchema))) {
    const isDataDirectory = key[0] === 'server';
    if ((isDataDirectory && !path.isAbsolute(value)) || comesFromEnvironment(text, key)) continue;
    const absolute = path.resolve(directory, expandHome(value));
    const home = homes.find((candidate) => absolute.startsWith(candidate + path.sep));
    if (home === undefined || isDataDirectory || key[0] === 'volume') {
      warnings.push(
        `${dottedKey(raw.values, key)} names ${value}, which is not copied. Every machine needs that path.`,
      );
      continue;
    }
    const name = path.relative(home, absolute);
    files.set(name, readFileSync(path.join(directory, name)));
    const escaped = name.replaceAll('${', () => '$${');
    text = setLiteral(text, key, JSON.stringify(`\${${CONFIG_DIR_VARIABLE}}/${escaped}`));
  }
  const variables = [...raw.variables, ...raw.secretVariables].filter((name) => name !== CONFIG_DIR_VARIABLE);
  for (const source of raw.overridden.values()) if ('name' in source) variables.push(source.name);
  if (variables.length > 0) warnings.push(`Set these variables on every machine: ${variables.join(', ')}.`);
  if (validated.backup?.url?.startsWith('file:'))
    warnings.push('backup.url names a directory. All machines must share it, for example over NFS.');
  return { config, text, files, warnings };
}

/** @throws CommandError with the file's errors */
export function parseConfig(text: string, file: string, environment: Environment): LoadedConfig {
  const workingDirectory = path.dirname(file);
  const { config, issues } = readConfig(text, {
    file,
    environment,
    settings: [],
    workingDirectory,
    requiresListener: true,
  });
  if (config === undefined) throw new CommandError(issues.map((issue) => formatIssue(issue)).join('\n'));
  return config;
}

/** Whether a setting that has a value gets it from a variable, which can differ between the machines. */
export function comesFromEnvironment(text: string, key: Path): boolean {
  const literal = literalAt(text, key)?.replaceAll(`\${${CONFIG_DIR_VARIABLE}}`, '');
  return literal === undefined || /(?<!\$)\$\{/.test(literal);
}

export function usesHubCertificate(text: string, listenerIndex: number): boolean {
  return literalAt(text, ['listener', listenerIndex, 'tls', 'cert']) === besideConfig(HUB_FILES.cert);
}

/** A fleet's file can have absolute paths. In a directory that was moved or copied, they name its former place. */
function formerHomes({ broker }: LoadedConfig, directory: string): string[] {
  const ownKey = path.join(directory, 'hub.key');
  return broker.listeners.flatMap(({ tls }) => {
    if (tls === undefined || path.basename(tls.key) !== 'hub.key' || !existsSync(ownKey)) return [];
    return !existsSync(tls.key) || readFileSync(tls.key).equals(readFileSync(ownKey))
      ? path.dirname(tls.key)
      : [];
  });
}

function* pathSettings(value: unknown, node: SchemaNode, key: Path = []): Generator<[Path, string]> {
  if (node.kind === 'value' && node.form === 'path' && typeof value === 'string') yield [key, value];
  if (node.kind === 'tables' && Array.isArray(value))
    for (const [index, element] of value.entries())
      yield* pathSettings(element, node.element, [...key, index]);
  if (node.kind === 'table' && isTable(value))
    for (const [name, child] of node.keys) yield* pathSettings(value[name], child, [...key, name]);
}
