// Validates the payload of a client's PUBLISH or of a direct publish against its topic's schema.

import type { Hub, InvalidValue, Principal, ValueHeader, ValueVerdict } from '../../../port/index.ts';
import { isSchemaHeader, SCHEMA_ATTRIBUTE } from '../../../records/schema-attribute.ts';
import { checkValue } from '../../../writes/value-check.ts';
import { REASON } from '../../reason-codes.ts';
import type { PublishRejection, Route } from '../../sessions/publish/routes.ts';
import type { MessageProperties } from '../../wire/packets/message-properties.ts';

const FORGED: InvalidValue = {
  refused: 'invalid',
  field: '',
  message: `The user property ${SCHEMA_ATTRIBUTE} is reserved on a validated topic.`,
};

export interface CheckedPublish {
  readonly payload: Buffer;
  /** Set if the payload is only a range of `payload`. */
  readonly payloadStart?: number;
  readonly payloadEnd?: number;
  readonly retain: boolean;
  /** Positions in `bytes`. Undefined for MQTT 3. */
  readonly properties: MessageProperties | undefined;
  readonly bytes: Buffer;
}

/** See `Validation.check`. Call only if `route.validatedTopic` is set. */
export function checkSchema(
  hub: Hub,
  route: Route,
  message: CheckedPublish,
  receivedAtMs: number,
): ValueVerdict | Promise<void> {
  const { payload, payloadStart = 0, payloadEnd = payload.length, properties, bytes } = message;
  // Kafka consumers would see the property as the header that selects their schema.
  const positions = properties?.userProperties;
  for (let at = 0; positions !== undefined && at < positions.length; at += 4)
    if (isSchemaHeader(bytes, positions[at]!, positions[at + 1]!)) return FORGED;
  const clearsRetained = payloadStart === payloadEnd && message.retain && !route.ignoresRetain;
  return checkValue(
    hub,
    route.validatedTopic!,
    route,
    clearsRetained ? null : payload,
    undefined,
    receivedAtMs,
    payloadStart,
    payloadEnd,
  );
}

/** Counts the refusal, and copies an invalid message to the rejects topic. */
export function refuseBySchema(
  hub: Hub,
  route: Route,
  { principal, clientId }: { readonly principal: Principal; readonly clientId: string },
  message: CheckedPublish,
  verdict: Extract<ValueVerdict, { readonly refused: string }>,
): PublishRejection {
  const topic = route.validatedTopic!;
  if (verdict.refused === 'unavailable') {
    hub.validation.count(topic, 'unavailable', 1);
    return {
      reasonCode: REASON.IMPLEMENTATION_SPECIFIC_ERROR,
      message: verdict.message,
      isRetriable: true,
    };
  }
  const { mqttTopic, recordKey: key } = route;
  const value = message.payload.subarray(message.payloadStart, message.payloadEnd);
  const content = { key, value, headers: userProperties(message) };
  const kept = hub.validation.reject(
    topic,
    { protocol: 'mqtt', principal, clientId, mqttTopic, ...content },
    verdict,
  );
  return { reasonCode: REASON.PAYLOAD_FORMAT_INVALID, message: verdict.message, field: verdict.field, kept };
}

function userProperties({ properties, bytes }: CheckedPublish): ValueHeader[] {
  const positions = properties?.userProperties ?? [];
  const headers: ValueHeader[] = [];
  for (let at = 0; at < positions.length; at += 4)
    headers.push({
      name: bytes.subarray(positions[at], positions[at + 1]),
      value: bytes.subarray(positions[at + 2], positions[at + 3]),
    });
  return headers;
}
