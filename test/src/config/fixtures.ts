// Helpers that load a configuration from text.
import { type ConfigResult, type LoadedConfig, readConfig } from '../../../src/config/load.ts';
import { formatIssue } from '../../../src/config/sources.ts';

/** Four lines long, so appended text starts on line 5. */
export const LISTENER = '[[listener]]\nname = "kafka"\nprotocol = "kafka"\nbind = "127.0.0.1:9092"\n';

export interface Overrides {
  readonly environment?: Readonly<Record<string, string>>;
  readonly settings?: readonly string[];
}

export function read(text: string, overrides: Overrides = {}): ConfigResult {
  return readConfig(text, {
    file: 'polylog.toml',
    environment: overrides.environment ?? {},
    settings: overrides.settings ?? [],
    workingDirectory: '/srv/hub',
  });
}

export function validConfig(text: string, overrides: Overrides = {}): LoadedConfig {
  const result = read(text, overrides);
  if (result.issues) throw new Error(result.issues.map(formatIssue).join('\n'));
  return result.config;
}

export function configErrors(text: string, overrides: Overrides = {}): string[] {
  return (read(text, overrides).issues ?? []).map(formatIssue);
}
