// The logins of added devices, which only an administrator of a secured hub can see and change.
import { session } from '../api/client.ts';
import { useStore } from '../state/store.ts';

export interface DeviceLogin {
  name: string;
  oldPasswordUntilMs: number | null;
  removedAtMs: number | null;
}

export interface LoginResult {
  name: string;
  outcome: string;
  password?: string;
  leftovers?: { retained: number; lastValues: number; rules: number };
  sessionError?: string;
}

export function useHasDeviceLogins(): boolean {
  const current = useStore(session);
  return current?.security === true && current.role === 'admin';
}
