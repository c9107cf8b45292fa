// Admin API view of a record as an MQTT message. It decodes with the delivery code, so the two cannot disagree.
import { messageAgeMs } from '../../../storage/base/wall-time.ts';
import { matchesFilter } from '../../mapping/topic-filter.ts';
import type { MessageProperties, MqttRecordReader } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { PROPERTY } from '../wire/packets/properties.ts';
import type { QoS } from '../wire/packets/publish.ts';
import { MessageView } from '../wire/records/message-view.ts';
import { readUser } from '../wire/records/record-mapping.ts';

export function createRecordReader({ hub, mappings }: Context): MqttRecordReader {
  return {
    matches: matchesFilter,
    senderOf: readUser,
    mappingOf: (...record) => hub.mapping.topicOf(...record),
    topicOf: (...record) => hub.mapping.topicOf(...record).messageTopic,
    messageOf(cursor, kafkaTopic, partition) {
      const {
        messageTopic: topic,
        ignoresRetain,
        ...mapping
      } = hub.mapping.topicOf(cursor, kafkaTopic, partition);
      const message = new MessageView();
      message.read(cursor, Buffer.from(topic), undefined, mapping.qos as QoS);
      message.buildProperties(cursor);
      message.selectProperties(mappings.settings.portableMessages);
      const remainingMs = message.remainingMs - messageAgeMs(hub.clock, message.receivedAtMs);
      return {
        ...mapping,
        ...decodeProperties(message.properties.subarray(0, message.propertiesLength)),
        topic,
        qos: message.qos,
        retain: message.retain && !ignoresRetain,
        expired: remainingMs <= 0,
        remainingMs,
      };
    },
  };
}

/** Decodes the output of `MessageView.buildProperties`. */
function decodeProperties(block: Buffer): MessageProperties {
  const properties: MessageProperties = { userProperties: [] };
  let position = 0;
  const take = (length: number): Buffer => {
    position += length;
    return block.subarray(position - length, position);
  };
  const binary = () => take(take(2).readUInt16BE());
  const text = () => binary().toString();
  while (position < block.length) {
    const id = take(1)[0];
    if (id === PROPERTY.PAYLOAD_FORMAT_INDICATOR) properties.payloadFormat = take(1)[0] ? 'utf8' : 'bytes';
    else if (id === PROPERTY.MESSAGE_EXPIRY_INTERVAL) properties.expirySeconds = take(4).readUInt32BE();
    else if (id === PROPERTY.CONTENT_TYPE) properties.contentType = text();
    else if (id === PROPERTY.RESPONSE_TOPIC) properties.responseTopic = text();
    else if (id === PROPERTY.CORRELATION_DATA) properties.correlationData = binary();
    else properties.userProperties.push({ name: text(), value: text() });
  }
  return properties;
}
