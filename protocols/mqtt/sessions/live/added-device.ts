// Recognises the session in which an added device's commands wait.
import { isDeleted } from '../../../access/principals.ts';
import type { Hub, Principal } from '../../../port/index.ts';

export function isAddedDevice(
  { access, users }: Hub,
  clientId: string,
  user: Principal | undefined,
): boolean {
  if (!access.enforced || user?.name !== clientId || user.inProcess) return false;
  return users.devices.added.has(clientId) && !isDeleted(users, user);
}
