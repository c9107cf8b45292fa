// Converts an emitted message to the hub's publish format.
import type { MessageToPublish } from '../../protocols/port/index.ts';
import type { PacketProperties } from './packets.ts';

/** Only `topic` is required, because mqemitter accepts any object that has one. */
export function toHubMessage(message: {
  readonly topic: string;
  readonly payload?: unknown;
  readonly [field: string]: unknown;
}): MessageToPublish {
  const { topic, payload, qos, retain, clientId } = message;
  const properties = (message['properties'] ?? {}) as PacketProperties;
  const { contentType, responseTopic, correlationData, messageExpiryInterval } = properties;
  return {
    topic,
    payload: encodePayload(payload),
    qos: qos === 1 || qos === 2 ? qos : 0,
    retain: retain === true,
    userProperties: Object.entries(properties.userProperties ?? {}).flatMap(([name, values]) =>
      [values].flat().map((value) => [name, value] as const),
    ),
    contentType,
    responseTopic,
    correlationData,
    expirySeconds: messageExpiryInterval,
    isText: properties.payloadFormatIndicator,
    clientId: typeof clientId === 'string' ? clientId : '',
  };
}

/** Payloads other than strings and bytes, which only the application can emit, are stored as JSON. */
function encodePayload(payload: unknown): Buffer {
  if (payload === undefined || payload === null) return Buffer.alloc(0);
  if (typeof payload === 'string') return Buffer.from(payload);
  if (payload instanceof Uint8Array) return Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  return Buffer.from(JSON.stringify(payload));
}
