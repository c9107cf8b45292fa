// Runs the checks for silent devices on demand, and reads their results.
import { expect, onTestFinished, vi } from 'vitest';
import { SilenceCheck } from '../../../../../protocols/mqtt/fleet/silence/silence-check.ts';
import { type Fleet, POLL } from '../../../../end-to-end/added-fleet.ts';
import { untilTrue } from '../../../../helpers/wait.ts';

/** Call it before a hub starts. The function resolves when every running hub has completed a new check. */
export function watchChecks(): () => Promise<void> {
  const [wake, check, close] = (['wake', 'check', 'close'] as const).map((name) => {
    const spy = vi.spyOn(SilenceCheck.prototype, name);
    onTestFinished(() => spy.mockRestore());
    return spy.mock;
  });
  return async () => {
    const start = check.calls.length;
    const checks = [...new Set(wake.contexts as SilenceCheck[])];
    for (const each of checks) each.wake();
    const isDone = (each: SilenceCheck) =>
      close.contexts.includes(each) ||
      (check.settledResults[check.contexts.indexOf(each, start)]?.type ?? 'incomplete') !== 'incomplete';
    await untilTrue(() => checks.every(isDone));
  };
}

export async function silentOf(fleet: Fleet): Promise<string[]> {
  return (await fleet.get('mqtt/devices?state=silent')).items.map(({ clientId }) => clientId);
}

export async function problemsOf(fleet: Fleet, kind: string): Promise<string[]> {
  return (await fleet.get('problems')).items.flatMap((problem) =>
    problem.kind === kind ? problem.message : [],
  );
}

/** @param expected `started`, or the reason of an end */
export async function expectEvents(fleet: Fleet, name: string, ...expected: string[]): Promise<void> {
  const packets = await fleet.history(`presence/${name}/silence`);
  const events = () => packets().map(({ payload }) => JSON.parse(`${payload}`).reason ?? 'started');
  await expect.poll(events, POLL).toEqual(expected);
}

export const EVENTS = 'client_events_topic = "presence"';
export const BACKEND_READS_EVENTS = '\n[[access]]\nuser = "backend"\nallow = ["read"]\nmqtt = "presence/#"\n';
