import { describe, expect, it } from 'vitest';
import { MqttError } from '../../../../../protocols/mqtt/errors.ts';
import { REASON } from '../../../../../protocols/mqtt/reason-codes.ts';
import { PROPERTY_SCOPE, PropertyCursor } from '../../../../../protocols/mqtt/wire/packets/properties.ts';

type Scope = keyof typeof PROPERTY_SCOPE;

/** Server-only uses, which are protocol errors. Any other misplaced property is malformed (section 2.2.2.2). */
const SERVER_ONLY: Readonly<Record<string, Scope>> = {
  'Subscription Identifier': 'PUBLISH',
  'Server Reference': 'DISCONNECT',
};

/** A valid encoding of each property and the client packets that may carry it (section 2.2.2.2). */
const TABLE: readonly (readonly [name: string, hex: string, scopes: readonly Scope[]])[] = [
  ['Payload Format Indicator', '0101', ['PUBLISH', 'WILL']],
  ['Message Expiry Interval', '0200000001', ['PUBLISH', 'WILL']],
  ['Content Type', '03000161', ['PUBLISH', 'WILL']],
  ['Response Topic', '08000161', ['PUBLISH', 'WILL']],
  ['Correlation Data', '090001ff', ['PUBLISH', 'WILL']],
  ['Subscription Identifier', '0b01', ['SUBSCRIBE']],
  ['Session Expiry Interval', '1100000001', ['CONNECT', 'DISCONNECT']],
  ['Assigned Client Identifier', '12000161', []],
  ['Server Keep Alive', '130001', []],
  ['Authentication Method', '15000161', ['CONNECT', 'AUTH']],
  ['Authentication Data', '160001ff', ['CONNECT', 'AUTH']],
  ['Request Problem Information', '1701', ['CONNECT']],
  ['Will Delay Interval', '1800000001', ['WILL']],
  ['Request Response Information', '1901', ['CONNECT']],
  ['Response Information', '1a000161', []],
  ['Server Reference', '1c000161', []],
  ['Reason String', '1f000161', ['ACKNOWLEDGEMENT', 'DISCONNECT', 'AUTH']],
  ['Receive Maximum', '210001', ['CONNECT']],
  ['Topic Alias Maximum', '220001', ['CONNECT']],
  ['Topic Alias', '230001', ['PUBLISH']],
  ['Maximum QoS', '2401', []],
  ['Retain Available', '2501', []],
  ['Maximum Packet Size', '2700000001', ['CONNECT']],
  ['Wildcard Subscription Available', '2801', []],
  ['Subscription Identifier Available', '2901', []],
  ['Shared Subscription Available', '2a01', []],
];
const USER_PROPERTY = '26000161000162';
const SCOPES = Object.keys(PROPERTY_SCOPE) as Scope[];

/** Returns the reason code from decoding a property block, or 0 if it is valid. */
function reasonOf(text: string, scope: Scope): number {
  const bytes = Buffer.from(text, 'hex');
  const cursor = new PropertyCursor();
  cursor.open(bytes, 0, bytes.length, PROPERTY_SCOPE[scope]);
  try {
    while (cursor.next());
    return 0;
  } catch (error) {
    if (error instanceof MqttError) return error.reasonCode;
    throw error;
  }
}

describe('properties', () => {
  it.each(TABLE)('%s is allowed only in the packets listed in table 2-4', (name, text, scopes) => {
    for (const scope of SCOPES) {
      const misplaced = SERVER_ONLY[name] === scope ? REASON.PROTOCOL_ERROR : REASON.MALFORMED_PACKET;
      expect(reasonOf(text, scope)).toBe(scopes.includes(scope) ? 0 : misplaced);
    }
  });

  it.each(TABLE.filter(([, , scopes]) => scopes.length > 0))(
    '%s cannot be repeated',
    (_name, text, scopes) => {
      expect(reasonOf(text + text, scopes[0]!)).toBe(REASON.PROTOCOL_ERROR);
    },
  );

  it.each(TABLE)('a truncated %s is malformed', (_name, text, scopes) => {
    for (let length = 2; length < text.length; length += 2) {
      expect(reasonOf(text.slice(0, length), scopes[0] ?? 'CONNECT')).toBe(REASON.MALFORMED_PACKET);
    }
  });

  it('user properties may be repeated in any packet', () => {
    for (const scope of SCOPES) expect(reasonOf(USER_PROPERTY.repeat(3), scope)).toBe(0);
  });

  it.each([
    ['Payload Format Indicator 2', '0102', 'PUBLISH'],
    ['Request Problem Information 2', '1702', 'CONNECT'],
    ['Receive Maximum 0', '210000', 'CONNECT'],
    ['Maximum Packet Size 0', '2700000000', 'CONNECT'],
    ['Subscription Identifier 0', '0b00', 'SUBSCRIBE'],
  ] as const)('%s is a protocol error', (_name, text, scope) => {
    expect(reasonOf(text, scope)).toBe(REASON.PROTOCOL_ERROR);
  });

  it.each(['00', '04', '7f', '8001', '80808001', 'ffffff7f', '80808080'])(
    '0x%s is an invalid property identifier',
    (id) => {
      expect(reasonOf(`${id}01`, 'PUBLISH')).toBe(REASON.MALFORMED_PACKET);
    },
  );

  it('an identifier longer than it needs to be is malformed [MQTT-1.5.5-1]', () => {
    expect(reasonOf('810001', 'PUBLISH')).toBe(REASON.MALFORMED_PACKET);
  });

  it.each(['03', '08', '1f', '15'])('a string of property 0x%s is checked', (id) => {
    const scope = id === '1f' || id === '15' ? 'AUTH' : 'PUBLISH';
    expect(reasonOf(`${id}0001ff`, scope)).toBe(REASON.MALFORMED_PACKET);
    expect(reasonOf(`${id}000100`, scope)).toBe(REASON.MALFORMED_PACKET);
  });

  it('both strings of a user property are checked', () => {
    expect(reasonOf('260001ff000162', 'PUBLISH')).toBe(REASON.MALFORMED_PACKET);
    expect(reasonOf('260001610001ff', 'PUBLISH')).toBe(REASON.MALFORMED_PACKET);
  });
});
