// Invalid packets. The broker closes the connection, with a reason code in MQTT 5.
import { BEFORE_5, ONLY_5, type Sequence, sequence } from './sequence.ts';

/** Builds the MQTT 3 and MQTT 5 sequences for one invalid packet. */
const disconnects = (name: string, code: string, line: string): Sequence[] => [
  sequence(name, BEFORE_5, `a> ${line}`, 'a!'),
  sequence(`5: ${name}`, ONLY_5, `a> ${line}`, `a< e0 ${code} *`, 'a!'),
];
const only5 = (name: string, code: string, line: string): Sequence =>
  sequence(`5: ${name}`, ONLY_5, `a> ${line}`, `a< e0 ${code} *`, 'a!');

const MALFORMED = '81';
const PROTOCOL_ERROR = '82';

export const malformed: readonly Sequence[] = [
  ...disconnects('packet type 0 (2.1.2)', PROTOCOL_ERROR, '00'),
  ...disconnects('CONNACK', PROTOCOL_ERROR, '20 0000'),
  ...disconnects('SUBACK', PROTOCOL_ERROR, '90 0001 ~ 00'),
  ...disconnects('UNSUBACK', PROTOCOL_ERROR, 'b0 0001 {5: 00 00}'),
  ...disconnects('PINGRESP', PROTOCOL_ERROR, 'd0'),
  ...disconnects('a remaining length of five bytes [MQTT-1.5.5-1]', MALFORMED, 'raw 30 ffffffff7f'),
  ...disconnects('QoS 3 [MQTT-3.3.1-4]', MALFORMED, '36 "t" 0001 ~ \'x\''),
  ...disconnects('DUP at QoS 0 [MQTT-3.3.1-2]', MALFORMED, '38 "t" ~ \'x\''),
  ...disconnects('QoS 1 with identifier 0 [MQTT-2.2.1-3]', PROTOCOL_ERROR, '32 "t" 0000 ~ \'x\''),
  ...disconnects('a topic with + [MQTT-3.3.2-2]', '90', '30 "t/+" ~'),
  ...disconnects('a topic with # [MQTT-3.3.2-2]', '90', '30 "#" ~'),
  ...disconnects('an empty topic [MQTT-4.7.3-1]', PROTOCOL_ERROR, '30 "" ~'),
  ...disconnects('a topic that is not UTF-8 [MQTT-1.5.4-1]', MALFORMED, '30 0002 c328 ~'),
  ...disconnects('a topic with a surrogate [MQTT-1.5.4-1]', MALFORMED, '30 0003 eda080 ~'),
  ...disconnects('a topic with U+0000 [MQTT-1.5.4-2]', MALFORMED, '30 0001 00 ~'),
  ...disconnects('a topic beyond the end', MALFORMED, '30 0009 61'),
  ...disconnects('PUBACK without an identifier', MALFORMED, '40'),
  ...disconnects('PUBACK with identifier 0', PROTOCOL_ERROR, '40 0000'),
  ...disconnects('PUBREC without an identifier', MALFORMED, '50 01'),
  ...disconnects('PUBREL with flags 0 [MQTT-3.6.1-1]', MALFORMED, '60 0001').slice(1),
  ...disconnects('SUBSCRIBE without filters [MQTT-3.8.3-2]', PROTOCOL_ERROR, '82 0001 ~'),
  ...disconnects('SUBSCRIBE with identifier 0', PROTOCOL_ERROR, '82 0000 ~ "t" 00'),
  ...disconnects('SUBSCRIBE at QoS 3 (3.8.3.1)', PROTOCOL_ERROR, '82 0001 ~ "t" 03'),
  ...disconnects('SUBSCRIBE without options', MALFORMED, '82 0001 ~ "t"'),
  ...disconnects('SUBSCRIBE to t# [MQTT-4.7.1-1]', '8f', '82 0001 ~ "t#" 00'),
  ...disconnects('SUBSCRIBE to #/t [MQTT-4.7.1-1]', '8f', '82 0001 ~ "#/t" 00'),
  ...disconnects('SUBSCRIBE to t+ [MQTT-4.7.1-2]', '8f', '82 0001 ~ "t+" 00'),
  ...disconnects('SUBSCRIBE to a share without a filter [MQTT-4.8.2-2]', '8f', '82 0001 ~ "$share/g" 00'),
  ...disconnects('UNSUBSCRIBE without filters [MQTT-3.10.3-2]', PROTOCOL_ERROR, 'a2 0001 ~'),
  ...disconnects('UNSUBSCRIBE with identifier 0', PROTOCOL_ERROR, 'a2 0000 ~ "t"'),
  ...disconnects('PINGREQ with a body (3.12)', MALFORMED, 'c0 00'),
  only5('SUBSCRIBE with reserved bits [MQTT-3.8.3-5]', MALFORMED, '82 0001 00 "t" c0'),
  only5('Retain Handling 3 (3.8.3.1)', PROTOCOL_ERROR, '82 0001 00 "t" 30'),
  only5('No Local with a share [MQTT-3.8.3-4]', PROTOCOL_ERROR, '82 0001 00 "$share/g/t" 04'),
  only5('a Subscription Identifier of 0 (3.8.2.1.2)', PROTOCOL_ERROR, '82 0001 02 0b00 "t" 00'),
  only5('a Subscription Identifier of a client [MQTT-3.3.4-6]', PROTOCOL_ERROR, '30 "t" 02 0b01'),
  only5('a property twice (2.2.2.2)', PROTOCOL_ERROR, '30 "t" 04 0100 0100'),
  only5('a property of another packet (2.2.2.2)', MALFORMED, '30 "t" 03 210001'),
  only5('an unknown property (2.2.2.2)', MALFORMED, '30 "t" 02 0401'),
  only5('a payload format of 2 (3.3.2.3.2)', PROTOCOL_ERROR, '30 "t" 02 0102'),
  only5('properties beyond the end', MALFORMED, '30 "t" 05 01'),
  only5('a property cut short', MALFORMED, '30 "t" 01 01'),
  only5('an overlong Property Length [MQTT-1.5.5-1]', MALFORMED, '30 "t" 8000'),
  only5('a response topic with # [MQTT-3.3.2-14]', PROTOCOL_ERROR, '30 "t" 04 08 "#"'),
  only5('PUBACK with an unknown reason code (3.4.2.1)', PROTOCOL_ERROR, '40 0001 01'),
  only5('DISCONNECT with a server-only reason code (3.14.2.1)', PROTOCOL_ERROR, 'e0 8e'),
  only5('AUTH without a method (3.15.2.2.2)', PROTOCOL_ERROR, 'f0 19 00'),
];
