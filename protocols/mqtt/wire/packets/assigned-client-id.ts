// The client ID that the hub assigns to a client that sends an empty one [MQTT-3.1.3-6].
import { unqualify } from '../../../access/customers.ts';
import type { Hub } from '../../../port/index.ts';

export function assignClientId({ random }: Hub): string {
  return `auto-${random.uuid()}`;
}

export function isAssignedClientId(clientId: string): boolean {
  return /^auto-[0-9a-f-]{36}$/.test(unqualify(clientId));
}
