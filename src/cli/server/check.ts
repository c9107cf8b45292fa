// `polylog check`: validates a configuration and checks it against the current machine.

import { effectiveValues } from '../../config/effective.ts';
import { checkMachine, unresponsiveDirectories } from '../../config/host-checks.ts';
import { jsonSchemaText } from '../../config/json-schema.ts';
import { type LoadedConfig, loadConfig } from '../../config/load.ts';
import { checkPaths } from '../../config/paths.ts';
import { printConfig } from '../../config/print.ts';
import { type ConfigIssue, formatIssue, formatSource, sourceOf } from '../../config/sources.ts';
import { reportAt } from '../../logging/journal.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { type ConfigOptions, toLoadOptions } from './config-option.ts';
import { unboundNote, unboundWarnings } from './unbound-messages.ts';

export interface CheckOptions extends ConfigOptions {
  readonly print?: boolean;
  readonly schema?: boolean;
  readonly output: 'table' | 'json';
}

export async function check(options: CheckOptions, io: CliIo): Promise<number> {
  if (options.schema === true) {
    io.out(jsonSchemaText());
    return EXIT.done;
  }
  const { config, issues } = await loadConfig(toLoadOptions(options, io));
  const unresponsive = config && (await unresponsiveDirectories(config));
  const errors = issues ?? [
    ...(await checkPaths(config, unresponsive)),
    ...(await checkJwksFile(config)),
    ...(await checkLoginServiceFiles(config)),
  ];
  const warnings =
    errors.length > 0 || config === undefined
      ? []
      : [...config.warnings, ...(await checkMachine(config, unresponsive)), ...unboundWarnings(config)];
  if (options.print === true) printValues(config, errors, options, io);
  else printIssues(errors, warnings, options, io);
  if (errors.length > 0) return EXIT.failed;
  if (options.print !== true && options.output === 'table')
    io.out(unboundNote(config!) + formatSummary(config!, warnings.length));
  return EXIT.done;
}

/** A key or CA file that does not load prevents startup. A `jwks_url` is not fetched, because the hub starts without it. */
async function checkJwksFile({ broker, raw }: LoadedConfig): Promise<ConfigIssue[]> {
  const jwks = broker.authentication.jwt?.jwks;
  if (jwks === undefined) return [];
  const { readJwks, readJwksCa } = await import('../../security/users/jwks.ts');
  try {
    if ('file' in jwks) await readJwks(jwks, new AbortController().signal);
    else readJwksCa(jwks);
    return [];
  } catch (error) {
    const key = ['security', 'jwt', 'file' in jwks ? 'jwks_file' : 'jwks_ca'];
    const message = `${'file' in jwks ? `cannot load ${jwks.file}: ` : ''}${(error as Error).message}`;
    return [{ source: sourceOf(raw, key), key: key.join('.'), message }];
  }
}

async function checkLoginServiceFiles({ broker, raw }: LoadedConfig): Promise<ConfigIssue[]> {
  const { http } = broker.authentication;
  if (http === undefined) return [];
  const { readClientTlsFiles, TlsFileError } = await import('../../../protocols/net/tls-files.ts');
  try {
    readClientTlsFiles(http.tls);
    return [];
  } catch (error) {
    if (!(error instanceof TlsFileError)) throw error;
    const key = ['security', 'http', 'tls', error.setting];
    return [{ source: sourceOf(raw, key), key: key.join('.'), message: error.message }];
  }
}

function printIssues(
  errors: readonly ConfigIssue[],
  warnings: readonly ConfigIssue[],
  { output }: CheckOptions,
  io: CliIo,
): void {
  if (output === 'table') {
    for (const issue of errors) reportAt('error', io, `${formatIssue(issue)}\n`);
    for (const issue of warnings)
      reportAt('warn', io, `${formatIssue({ ...issue, message: `warning: ${issue.message}` })}\n`);
    return;
  }
  const entries = [
    ...errors.map((issue) => issueToJson('error', issue)),
    ...warnings.map((issue) => issueToJson('warning', issue)),
  ];
  for (const entry of entries) io.out(`${JSON.stringify(entry)}\n`);
}

function issueToJson(severity: 'error' | 'warning', { source, key, message, hint }: ConfigIssue): object {
  const location = source.kind === 'file' ? { file: source.file, line: source.line ?? null } : {};
  return { severity, source: formatSource(source), ...location, key, message, hint };
}

function printValues(
  config: LoadedConfig | undefined,
  errors: readonly ConfigIssue[],
  options: CheckOptions,
  io: CliIo,
): void {
  for (const issue of errors) io.err(`${formatIssue(issue)}\n`);
  if (config === undefined || errors.length > 0) return;
  if (options.output === 'table') {
    io.out(printConfig(config.raw));
    return;
  }
  for (const { key, value, source } of effectiveValues(config.raw))
    io.out(`${JSON.stringify({ key, value: value ?? null, source: formatSource(source) })}\n`);
}

function formatSummary({ file }: LoadedConfig, warnings: number): string {
  const suffix = warnings === 0 ? '' : warnings === 1 ? ', 1 warning' : `, ${warnings} warnings`;
  return `${file}: no errors${suffix}\n`;
}
