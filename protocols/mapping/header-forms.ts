// The values that delivery accepts in a record's `mqtt.` headers. It ignores any other value, except that of `mqtt.expiry`.
import { parseExpirySeconds } from '../records/expiry-header.ts';
import { ATTRIBUTE } from './attribute-names.ts';
import { HASH, PLUS } from './topic-filter.ts';
import { isMqttUtf8 } from './utf8.ts';

const STRING_BYTES_MAX = 65_535;

const isShort = (value: Buffer): boolean => value.length <= STRING_BYTES_MAX;
const isText = (value: Buffer): boolean => isShort(value) && isMqttUtf8(value, 0, value.length);
const isTopic = (value: Buffer): boolean =>
  value.length > 0 && isText(value) && !value.includes(PLUS) && !value.includes(HASH);
const isFlag = (value: Buffer): boolean => value.length === 1 && (value[0] === 0x30 || value[0] === 0x31);
const isExpiry = (value: Buffer): boolean =>
  value.length === 0 || parseExpirySeconds(value, 0, value.length) !== undefined;

export const HEADER_FORMS = (
  [
    [ATTRIBUTE.EXPIRY, isExpiry, 'seconds as text, or a duration such as 30s'],
    [ATTRIBUTE.RETAIN, isFlag, '0 or 1 as text'],
    [ATTRIBUTE.PAYLOAD_FORMAT, isFlag, '0 or 1 as text'],
    [ATTRIBUTE.TOPIC, isTopic, 'an MQTT topic without + or #'],
    [ATTRIBUTE.RESPONSE_TOPIC, isTopic, 'an MQTT topic without + or #'],
    [ATTRIBUTE.CONTENT_TYPE, isText, `at most ${STRING_BYTES_MAX} bytes of UTF-8 text`],
    [ATTRIBUTE.CORRELATION_DATA, isShort, `at most ${STRING_BYTES_MAX} bytes`],
  ] as const
).map(([name, isValid, form]) => ({ name: Buffer.from(name), isValid, form }));
