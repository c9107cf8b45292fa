// The logins of added devices, which only an administrator of a secured hub can see and change.
import { session } from '../api/client.ts';
import { useStore } from '../state/store.ts';

export function useHasDeviceLogins(): boolean {
  const current = useStore(session);
  return current?.security === true && current.role === 'admin';
}
