// Keeps the MQTT properties of a copied record. Without its expiry, the copy of an old command would be delivered.
import * as z from 'zod';
import { ATTRIBUTE } from '../../../protocols/mapping/attribute-names.ts';
import type { ValueHeader } from '../../../protocols/port/index.ts';
import { textToBytes } from '../http/byte-text.ts';

export const mqttPropertiesSchema = z.looseObject({
  expirySeconds: z.int().optional(),
  contentType: z.string().optional(),
  responseTopic: z.string().optional(),
  correlationData: z.string().optional().meta({ description: 'In base64.' }),
  payloadFormat: z.int().optional(),
});

const HEADER_NAMES = [
  ['expirySeconds', Buffer.from(ATTRIBUTE.EXPIRY)],
  ['contentType', Buffer.from(ATTRIBUTE.CONTENT_TYPE)],
  ['responseTopic', Buffer.from(ATTRIBUTE.RESPONSE_TOPIC)],
  ['correlationData', Buffer.from(ATTRIBUTE.CORRELATION_DATA)],
  ['payloadFormat', Buffer.from(ATTRIBUTE.PAYLOAD_FORMAT)],
] as const;

/** Appends a header for each property that has none. @throws AdminError naming a member of `field` */
export function withPropertyHeaders(
  headers: readonly ValueHeader[],
  properties: z.output<typeof mqttPropertiesSchema>,
  field: string,
): ValueHeader[] {
  const result = [...headers];
  for (const [member, name] of HEADER_NAMES) {
    const value = properties[member];
    if (value === undefined || headers.some((header) => name.equals(header.name))) continue;
    const encoding = member === 'correlationData' ? 'base64' : 'utf8';
    result.push({ name, value: textToBytes(String(value), encoding, `${field}.${member}`) });
  }
  return result;
}
