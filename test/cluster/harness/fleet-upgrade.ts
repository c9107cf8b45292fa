// The steps that the upgrades of a live fleet share.
import { readFileSync } from 'node:fs';
import { expect } from 'vitest';
import { editConfig, type Fleet, startFleet } from './released-fleet.ts';

export const CONNECTED = ['pump-1', 'pump-2'];
const OFFLINE = ['sleeper', 'visitor', 'stolen', 'sold'];

export function tomlUnder(heading: string, page: string): string {
  const text = readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8');
  return /```toml\n([^`]*)```/.exec(text.split(`# ${heading}\n`)[1]!)![1]!;
}

/** Connects a device until it has all its commands. */
export async function visit(
  fleet: Fleet,
  name: string,
  { hasSession = true, clean = false } = {},
): Promise<void> {
  const { client, sessionPresent } = await fleet.connect(name, { clean });
  expect(sessionPresent, name).toBe(hasSession);
  await fleet.expectCommands(name);
  await client.publishAsync(`readings/${name}`, '21.5', { qos: 1 });
  await client.endAsync();
}

export async function expectLockedOut(fleet: Fleet, ...names: string[]): Promise<void> {
  for (const name of names) await expect(fleet.connect(name)).rejects.toThrow('Bad username or password');
}

export async function startWithBacklogs(released: string, nodes: number): Promise<Fleet> {
  const fleet = await startFleet(released, nodes);
  await fleet.add([...CONNECTED, ...OFFLINE], released);
  for (const name of CONNECTED) await fleet.connect(name);
  for (const name of OFFLINE) await visit(fleet, name, { hasSession: false });
  await fleet.sendCommands();
  return fleet;
}

export async function restartEachNode(
  fleet: Fleet,
  program: string,
  edit = (text: string) => text,
): Promise<void> {
  for (const hub of fleet.site.hubs) {
    await fleet.sendCommands();
    await hub.stop('SIGTERM');
    editConfig(hub, edit);
    hub.upgrade(program);
    await fleet.site.recover();
  }
  await fleet.sendCommands();
  for (const name of CONNECTED) await fleet.expectCommands(name);
  await visit(fleet, 'visitor');
}
