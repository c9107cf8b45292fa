// Publishes messages from the admin API, with the validation, record format and durability of a QoS 1 publish.
import type {
  AppendRejection,
  MessageNotPublished,
  MessagePublished,
  MessagePublisher,
  MessageToPublish,
} from '../../port/index.ts';
import type { Context } from '../client.ts';
import { MqttError } from '../errors.ts';
import { REASON } from '../reason-codes.ts';
import { publishDirectly } from '../server/system/direct-publish.ts';
import type { WillPacket } from '../wire/packets/connect.ts';
import { MessageProperties } from '../wire/packets/message-properties.ts';
import { PROPERTY, PROPERTY_SCOPE } from '../wire/packets/properties.ts';

const DEFAULT_CLIENT_ID = '$admin';
const STRING_BYTES_MAX = 65_535;

export function messagePublisher(context: Context): MessagePublisher {
  const { counters } = context;
  return {
    async publish(principal, message): Promise<MessagePublished | MessageNotPublished> {
      try {
        const packet = buildPacket(message, context.options);
        if ('refused' in packet) return packet;
        const author = {
          clientId: message.clientId ?? DEFAULT_CLIENT_ID,
          principal,
          asLeader: message.asLeader,
          origin: message.origin,
        };
        const appendResult = await publishDirectly(context, author, packet);
        if (appendResult.reasonCode !== undefined) {
          counters.publishesRefused++;
          const { field, kept } = appendResult;
          await kept;
          if (field !== undefined) return { refused: 'schema', message: appendResult.message, field };
          if (appendResult.isRetriable) return { refused: 'unavailable', message: appendResult.message };
          const refused =
            appendResult.isTooLarge === true ? 'too-large' : ERROR_BY_REASON[appendResult.reasonCode];
          return { refused: refused ?? 'storage', message: appendResult.message };
        }
        const { topic, partition } = appendResult.partition;
        const writeResult = await appendResult.allWritten;
        if (writeResult.refused !== undefined) {
          counters.publishesRefused++;
          return {
            refused: ERROR_BY_REJECTION[writeResult.refused] ?? 'storage',
            message: writeResult.message,
          };
        }
        counters.publishesReceived++;
        counters.publishesStored++;
        return { topic, partition, offset: (writeResult.baseOffset ?? 0) + appendResult.offset };
      } catch (error) {
        if (error instanceof MqttError) return { refused: 'invalid', message: error.message };
        context.hub.log.error('mqtt-publish-failed', { topic: message.topic, error });
        return { refused: 'storage', message: 'Internal error while publishing; see the broker log' };
      }
    },
  };
}

const ERROR_BY_REASON: Readonly<Record<number, MessageNotPublished['refused']>> = {
  [REASON.TOPIC_NAME_INVALID]: 'invalid',
  [REASON.PAYLOAD_FORMAT_INVALID]: 'invalid',
  [REASON.NOT_AUTHORIZED]: 'forbidden',
  [REASON.QUOTA_EXCEEDED]: 'limit',
};

const ERROR_BY_REJECTION: Readonly<Partial<Record<AppendRejection, MessageNotPublished['refused']>>> = {
  'too-large': 'too-large',
  'not-leader': 'unavailable',
  'fenced-epoch': 'unavailable',
  'unknown-epoch': 'unavailable',
  'not-enough-replicas': 'unavailable',
  'not-enough-replicas-after-append': 'unavailable',
  timeout: 'unavailable',
};

interface PublisherLimits {
  readonly userPropertiesMax: number;
  readonly userPropertyBytesMax: number;
}

/** @throws MqttError if the properties would be invalid in a PUBLISH packet. */
function buildPacket(message: MessageToPublish, limits: PublisherLimits): WillPacket | MessageNotPublished {
  const { topic, payload, qos, retain } = message;
  const bytes = encodeProperties(message);
  if (bytes === undefined)
    return {
      refused: 'too-large',
      message: `A property exceeds the MQTT limit of ${STRING_BYTES_MAX} bytes`,
    };
  const properties = new MessageProperties();
  properties.read(bytes, 0, bytes.length, PROPERTY_SCOPE.PUBLISH);
  const { userPropertyCount, userPropertyBytes } = properties;
  if (userPropertyCount > limits.userPropertiesMax || userPropertyBytes > limits.userPropertyBytesMax) {
    return { refused: 'limit', message: 'User properties exceed the count or size limit' };
  }
  return { topic, payload, qos, retain, bytes, properties };
}

/** Encodes MQTT 5 PUBLISH properties (section 3.3.2.3). Returns undefined if a value is too long. */
function encodeProperties(message: MessageToPublish): Buffer | undefined {
  const { contentType, responseTopic, correlationData, expirySeconds, isText, userProperties } = message;
  const chunks: Buffer[] = [];
  let allValuesFit = true;
  const lengthPrefixed = (value: string | Buffer): Buffer => {
    const bytes = Buffer.from(value);
    allValuesFit &&= bytes.length <= STRING_BYTES_MAX;
    const length = Buffer.alloc(2);
    length.writeUInt16BE(bytes.length & 0xffff);
    return Buffer.concat([length, bytes]);
  };
  const add = (id: number, ...values: Buffer[]): void => void chunks.push(Buffer.from([id]), ...values);
  if (isText !== undefined) add(PROPERTY.PAYLOAD_FORMAT_INDICATOR, Buffer.from([isText ? 1 : 0]));
  if (expirySeconds !== undefined) {
    const seconds = Buffer.alloc(4);
    seconds.writeUInt32BE(expirySeconds);
    add(PROPERTY.MESSAGE_EXPIRY_INTERVAL, seconds);
  }
  if (contentType !== undefined) add(PROPERTY.CONTENT_TYPE, lengthPrefixed(contentType));
  if (responseTopic !== undefined) add(PROPERTY.RESPONSE_TOPIC, lengthPrefixed(responseTopic));
  if (correlationData !== undefined) add(PROPERTY.CORRELATION_DATA, lengthPrefixed(correlationData));
  for (const [name, value] of userProperties)
    add(PROPERTY.USER_PROPERTY, lengthPrefixed(name), lengthPrefixed(value));
  return allValuesFit ? Buffer.concat(chunks) : undefined;
}
