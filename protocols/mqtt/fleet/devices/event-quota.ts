// Charges a connection's two client events at the rates of the producer quotas. That happens at CONNECT, because in a
// cluster the events are written by another node, and because an event is never delayed or dropped for a quota.
//
// The events have their own budget. In a shared one, throttled publishers would keep their user's other devices from
// connecting, and a CONNECT would delay the first publish, which a device that leaves at once would then lose.
import { chargeProducer, PRODUCER_QUOTAS } from '../../../access/quota-wait.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import { MqttError } from '../../errors.ts';
import { REASON } from '../../reason-codes.ts';

/** The approximate size of an event, apart from the client ID in its key, its value and its MQTT topic. */
const EVENT_BYTES = 400;
/** Allows a burst, since a whole fleet reconnects after an outage. */
const DEBT_MS_MAX = 60_000;

/** @throws MqttError if the client is so far over a quota that it must connect later */
export function chargeClientEvents({ quotas, settings }: Hub, principal: Principal, clientId: string): void {
  if (!quotas.active || settings.clientEventsTopic === undefined) return;
  const meter = quotas.meter(principal, clientId, 'client-events');
  const excessMs = meter.throttle(PRODUCER_QUOTAS) - DEBT_MS_MAX;
  if (excessMs > 0) {
    const message = `The client events exceed a producer quota; retry in ${Math.ceil(excessMs / 1000)} s`;
    throw new MqttError('quota', REASON.SERVER_BUSY, message);
  }
  // One message, so that a device that connects for each message can use its whole message rate.
  chargeProducer(meter, 2 * (EVENT_BYTES + 3 * Buffer.byteLength(clientId)), 1);
}
