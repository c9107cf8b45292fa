// Takes restore points of a fleet, and starts a hub from one.
import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { captureCommand } from '../cli/run-command.ts';
import { type Fleet, openFleet } from './fixture.ts';

export function newDirectory(): string {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  return path;
}

export function directoryTarget() {
  const path = join(newDirectory(), 'nas');
  mkdirSync(path);
  const objects = (folder = 'ledger') =>
    readdirSync(join(path, folder), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name));
  return {
    path,
    objects,
    source: `file://${path}`,
    toml: `[backup]\nurl = "file://${path}"\ninterval = "1h"\n`,
  };
}

export async function takePoint(fleet: Fleet): Promise<string> {
  const outcome = await fleet.nodes[0].broker.continuousBackup.keepPoint(30_000);
  expect(outcome).toHaveProperty('id');
  return outcome.id;
}

export async function restore(
  source: string,
  toml = '',
  environment = {},
  whileUnsettled?: (fleet: Fleet) => Promise<void>,
) {
  const directory = newDirectory();
  const command = `restore ${source.replace(/ |$/, ' data$&')}`;
  const result = await captureCommand(command, '', { workingDirectory: directory, environment });
  expect(result.exitCode, result.err).toBe(0);
  const fleet = await openFleet('one node', { directory, toml });
  await whileUnsettled?.(fleet);
  await fleet.settled();
  return { ...result, ...fleet };
}
