// A reloadable configuration and log levels for admin API tests.
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import type { ProcessControls } from '../../../src/admin/http/process-controls.ts';
import { Configuration } from '../../../src/config/configuration.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { formatIssue } from '../../../src/config/sources.ts';
import { LogLevels } from '../../../src/logging/levels.ts';

const SILENT = { debug() {}, info() {}, warn() {}, error() {} };

/** Reloads succeed without being applied to a broker. */
export async function openOperations(directory: string, text: string): Promise<ProcessControls> {
  const file = path.join(directory, 'polylog.toml');
  await writeFile(file, text);
  const options = { file, environment: {}, settings: [], workingDirectory: directory };
  const { config, issues } = await loadConfig(options);
  if (config === undefined) throw new Error(issues.map(formatIssue).join('\n'));
  const configuration = new Configuration({
    loaded: config,
    options,
    log: SILENT,
    apply: async () => undefined,
  });
  const levels = new LogLevels('info', {
    now: () => 0,
    setTimer: () => ({ cancel: () => undefined }),
  });
  return { configuration, levels };
}
