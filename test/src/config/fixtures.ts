// Helpers that load a configuration from text.
import { type ConfigResult, type LoadedConfig, readConfig } from '../../../src/config/load.ts';
import { formatIssue } from '../../../src/config/sources.ts';

/** Four lines long, so appended text starts on line 5. */
export const LISTENER = '[[listener]]\nname = "kafka"\nprotocol = "kafka"\nbind = "127.0.0.1:9092"\n';

export interface Around {
  readonly environment?: Readonly<Record<string, string>>;
  readonly settings?: readonly string[];
}

export function read(text: string, overrides: Around = {}): ConfigResult {
  return readConfig(text, {
    file: 'polylog.toml',
    environment: overrides.environment ?? {},
    settings: overrides.settings ?? [],
    workingDirectory: '/srv/hub',
  });
}

export function sound(text: string, overrides: Around = {}): LoadedConfig {
  const result = read(text, overrides);
  if (result.issues) throw new Error(result.issues.map(formatIssue).join('\n'));
  return result.config;
}

export function complaints(text: string, overrides: Around = {}): string[] {
  return (read(text, overrides).issues ?? []).map(formatIssue);
}
