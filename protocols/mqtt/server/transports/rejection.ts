// CONNACK errors for connections that exceeded a listener limit.
import type { MqttCounters } from '../../counters.ts';
import { MqttError } from '../../errors.ts';
import { REASON } from '../../reason-codes.ts';

export type ConnectRejection = 'address-limit' | 'connect-rate';

export function connectRejectionError(limit: ConnectRejection, counters: MqttCounters): MqttError {
  if (limit === 'connect-rate') {
    counters.connectRateRefused++;
    return new MqttError(limit, REASON.CONNECTION_RATE_EXCEEDED, 'Connection rate exceeded');
  }
  counters.addressLimitRefused++;
  return new MqttError(limit, REASON.QUOTA_EXCEEDED, 'Too many connections from this address');
}
