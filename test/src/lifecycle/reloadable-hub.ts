// An in-process hub with configuration reload, wired like `polylog start`.

import '../../helpers/preload.ts';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { onTestFinished } from 'vitest';
import type { Clock } from '../../../protocols/port/index.ts';
import { startAdmin } from '../../../src/admin/start-admin.ts';
import { startBroker } from '../../../src/broker.ts';
import { Configuration } from '../../../src/config/configuration.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { formatIssue } from '../../../src/config/sources.ts';
import type { Broker } from '../../../src/lifecycle/running-broker.ts';
import { createLogger } from '../../../src/logging/logger.ts';
import { TEST_IO_THREADS } from '../../helpers/io-threads.ts';

export interface ReloadableHub {
  readonly broker: Broker;
  readonly adminUrl: string;
  readonly directory: string;
  /** Names of the logged events. */
  readonly events: readonly string[];
  portOf(listener: string): number;
  write(text: string): void;
  /** Writes and reloads the file. Returns the applied keys or the errors. */
  reload(text: string): Promise<readonly string[]>;
}

interface ReloadableOptions {
  readonly clock?: Clock;
  /** Collects the cleanup steps of a hub that outlives a test. They must run in reverse order. */
  readonly onEnd?: (step: () => void | Promise<void>) => void;
}

/** Starts a hub with `text` plus a data directory and an admin listener. It stops when the test ends. */
export async function startReloadable(
  text: string,
  { clock, onEnd = onTestFinished }: ReloadableOptions = {},
): Promise<ReloadableHub> {
  const directory = mkdtempSync(path.join(tmpdir(), 'polylog-reload-'));
  onEnd(() => rmSync(directory, { recursive: true, force: true }));
  const head = `[server]\ndata_dir = "data"\n[[listener]]\nname = "admin"\nprotocol = "http"\nbind = "127.0.0.1:0"\n`;
  const write = (next: string) => writeFileSync(path.join(directory, 'polylog.toml'), head + next);
  write(text);
  const options = { file: 'polylog.toml', environment: {}, settings: [], workingDirectory: directory };
  const { config, issues } = await loadConfig(options);
  if (config === undefined) throw new Error(issues.map(formatIssue).join('\n'));
  const events: string[] = [];
  const output = { write: (line: string) => void events.push(JSON.parse(line).event) };
  const log = createLogger({ ...config.log, format: 'json', output });
  const running: { broker?: Broker } = {};
  const configuration = new Configuration({
    loaded: config,
    options,
    log,
    apply: async (next, { level }) => {
      await running.broker?.reconfigure(next);
      log.levels.configure(level);
    },
  });
  const broker = await startBroker(config.broker, log, {
    defaultIoThreads: TEST_IO_THREADS,
    ...(clock && { clock }),
    startAdmin: (target, listeners) => {
      const operations = { configuration, levels: log.levels };
      return startAdmin({ target, listeners, version: '1.2.3', log, operations });
    },
  });
  running.broker = broker;
  onEnd(() => broker.stop());
  const portOf = (name: string) => broker.listeners().find((view) => view.name === name)?.port ?? -1;
  return {
    broker,
    directory,
    events,
    portOf,
    write,
    adminUrl: `http://127.0.0.1:${portOf('admin')}`,
    reload: async (next) => {
      write(next);
      const result = await configuration.reload();
      return result.issues === undefined ? result.applied : result.issues.map(formatIssue);
    },
  };
}
