// The owner's view of a secured fleet.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Device } from './device.ts';
import type { FleetTarget } from './target.ts';

const PAGE_SIZE = 1000;
/** Devices that report at once, every {@link BURST_INTERVAL_MS}. */
const BURST_SIZE = 100;
const BURST_INTERVAL_MS = 100;
const POLL_MS = 3000;

interface DevicePage {
  readonly items: readonly { readonly clientId: string }[];
  readonly next: string | null;
}

async function listDevices(target: FleetTarget, state: 'connected' | 'silent'): Promise<string[]> {
  const names: string[] = [];
  for (let cursor: string | null = ''; cursor !== null;) {
    const query = `state=${state}&limit=${PAGE_SIZE}${cursor && `&cursor=${cursor}`}`;
    const page = (await target.get!(`mqtt/devices?${query}`)) as DevicePage;
    names.push(...page.items.map(({ clientId }) => clientId));
    cursor = page.next;
  }
  return names;
}

/** Whether the pages of the hub's list have each of these devices once, and no other. */
export async function listsExactly(
  target: FleetTarget,
  state: 'connected' | 'silent',
  devices: readonly Device[],
): Promise<boolean> {
  const expected = devices.map(({ name }) => name).sort();
  return (await listDevices(target, state)).sort().join() === expected.join();
}

/** The other devices keep reporting, until the hub lists exactly the `muted` ones as silent. */
export async function findsSilent(
  target: FleetTarget,
  devices: readonly Device[],
  muted: readonly Device[],
  timeoutMs: number,
): Promise<boolean> {
  const reporting = [...new Set(devices).difference(new Set(muted))];
  for (const deadlineMs = performance.now() + timeoutMs; performance.now() < deadlineMs;) {
    for (const [index, device] of reporting.entries()) {
      device.sendReading();
      if (index % BURST_SIZE === 0) await sleep(BURST_INTERVAL_MS);
    }
    await sleep(POLL_MS);
    if (await listsExactly(target, 'silent', muted)) return true;
  }
  return false;
}
