import type { DeviceList } from '../../admin/mqtt/device-schemas.ts';
import { useApi } from '../api/hooks.ts';
import { plural } from '../format/numbers.ts';
import { withQuery } from '../state/route.ts';

const COUNTED_MAX = 1000;

/** A sentence with the number of MQTT clients that a change to the user, or to a rule's `*` or group, can affect. */
export function ConnectedClients({ user }: { user: string }) {
  const isPattern = user.includes('*') || user.startsWith('@');
  const query = isPattern ? { limit: 1 } : { state: 'connected', user, limit: COUNTED_MAX };
  const { data } = useApi<DeviceList>(withQuery('mqtt/devices', query), 0);
  if (data === undefined) return null;
  return isPattern
    ? `The hub has ${plural(data.totals.connected, 'connected device')}.`
    : `The user has ${data.next ? 'over ' : ''}${plural(data.items.length, 'connected MQTT client')}.`;
}
