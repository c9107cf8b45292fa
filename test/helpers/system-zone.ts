import { onTestFinished, vi } from 'vitest';

/** Sets the time zone of this process until the test ends. */
export function setSystemZone(name: string): void {
  vi.stubEnv('TZ', name);
  onTestFinished(() => void vi.unstubAllEnvs());
}
