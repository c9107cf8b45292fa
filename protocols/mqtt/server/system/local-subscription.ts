// Subscribes from inside the process, as an MQTT 5 client on an in-memory stream. Retained messages, mappings,
// replay, shared subscriptions and flow control therefore behave exactly as they do for a network client.
import type { Duplex } from 'node:stream';
import type { LocalSubscription, SubscriptionRejected } from '../../../port/index.ts';
import { isFailure, REASON } from '../../reason-codes.ts';
import { FROM_PROPERTY } from '../../replay.ts';
import { failureReason, LocalClient, MQTT_5 } from './local-client.ts';

const FILTER_BYTES_MAX = 65_535;

const ERROR_BY_REASON: Readonly<Record<number, SubscriptionRejected['refused']>> = {
  [REASON.NOT_AUTHORIZED]: 'forbidden',
  [REASON.SHARED_SUBSCRIPTIONS_NOT_SUPPORTED]: 'forbidden',
  [REASON.QUOTA_EXCEEDED]: 'limit',
  [REASON.SERVER_UNAVAILABLE]: 'unavailable',
  [REASON.SERVER_BUSY]: 'unavailable',
};

/** @param serve attaches the broker to its end of the stream */
export async function subscribeLocally(
  serve: (stream: Duplex) => void,
  filter: string,
  from: 'earliest' | Date | undefined,
): Promise<LocalSubscription | SubscriptionRejected> {
  if (Buffer.byteLength(filter) > FILTER_BYTES_MAX) {
    return { refused: 'invalid', message: `A topic filter is limited to ${FILTER_BYTES_MAX} bytes` };
  }
  const client = new LocalClient();
  serve(client.brokerStream);
  client.send({ cmd: 'connect', clientId: '', clean: true, keepalive: 0, ...MQTT_5 });
  const start = from instanceof Date ? from.toISOString() : from;
  client.send({
    cmd: 'subscribe',
    messageId: 1,
    // Retain Handling 2 omits retained messages, which a replay would otherwise deliver twice.
    subscriptions: [{ topic: filter, qos: 1, rh: start === undefined ? 0 : 2 }],
    properties: start === undefined ? {} : { userProperties: { [FROM_PROPERTY]: start } },
  });
  let reply = await client.receive();
  if (reply?.cmd === 'connack' && reply.reasonCode === REASON.SUCCESS) reply = await client.receive();
  const closeCode = reply?.cmd === 'connack' || reply?.cmd === 'disconnect' ? reply.reasonCode : undefined;
  const code = reply?.cmd === 'suback' ? Number(reply.granted[0]) : closeCode || REASON.UNSPECIFIED_ERROR;
  if (!isFailure(code)) return { messages: receiveMessages(client), close: () => client.close() };
  client.close();
  // With a replay, this code can also mean an invalid start.
  const isGroupUnavailable = code === REASON.IMPLEMENTATION_SPECIFIC_ERROR && from === undefined;
  const refused = isGroupUnavailable ? 'unavailable' : (ERROR_BY_REASON[code] ?? 'invalid');
  return { refused, message: failureReason(reply) };
}

async function* receiveMessages(client: LocalClient): LocalSubscription['messages'] {
  for (;;) {
    const packet = await client.receive();
    if (packet?.cmd !== 'publish') return failureReason(packet);
    const { topic, payload, retain, messageId, properties = {} } = packet;
    if (messageId !== undefined) client.send({ cmd: 'puback', messageId, reasonCode: REASON.SUCCESS });
    yield {
      topic,
      // Copied so that keeping one message does not keep its whole chunk in memory.
      payload: Buffer.from(payload),
      retain,
      userProperties: { ...properties.userProperties },
      contentType: properties.contentType,
      responseTopic: properties.responseTopic,
      correlationData: properties.correlationData && Buffer.from(properties.correlationData),
      expirySeconds: properties.messageExpiryInterval,
    };
  }
}
