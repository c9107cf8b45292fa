import { onTestFinished } from 'vitest';
import { LimitedHub } from './limited-hub.ts';

/** Starts a hub that stops when the current test ends. */
export async function startLimitedHub(extraToml = '', listenerKeys = ''): Promise<LimitedHub> {
  const hub = await LimitedHub.start(extraToml, listenerKeys);
  onTestFinished(() => hub.stop());
  return hub;
}
