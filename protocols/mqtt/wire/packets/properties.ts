// MQTT 5 properties (section 2.2.2): their types and constraints, and a validating cursor over a property block.

import { isMqttUtf8 } from '../../../mapping/utf8.ts';
import type { MqttError } from '../../errors.ts';
import { malformed, protocolError } from '../../errors.ts';

export const PROPERTY = {
  PAYLOAD_FORMAT_INDICATOR: 0x01,
  MESSAGE_EXPIRY_INTERVAL: 0x02,
  CONTENT_TYPE: 0x03,
  RESPONSE_TOPIC: 0x08,
  CORRELATION_DATA: 0x09,
  SUBSCRIPTION_IDENTIFIER: 0x0b,
  SESSION_EXPIRY_INTERVAL: 0x11,
  ASSIGNED_CLIENT_IDENTIFIER: 0x12,
  SERVER_KEEP_ALIVE: 0x13,
  AUTHENTICATION_METHOD: 0x15,
  AUTHENTICATION_DATA: 0x16,
  REQUEST_PROBLEM_INFORMATION: 0x17,
  WILL_DELAY_INTERVAL: 0x18,
  REQUEST_RESPONSE_INFORMATION: 0x19,
  RESPONSE_INFORMATION: 0x1a,
  SERVER_REFERENCE: 0x1c,
  REASON_STRING: 0x1f,
  RECEIVE_MAXIMUM: 0x21,
  TOPIC_ALIAS_MAXIMUM: 0x22,
  TOPIC_ALIAS: 0x23,
  MAXIMUM_QOS: 0x24,
  RETAIN_AVAILABLE: 0x25,
  USER_PROPERTY: 0x26,
  MAXIMUM_PACKET_SIZE: 0x27,
  WILDCARD_SUBSCRIPTION_AVAILABLE: 0x28,
  SUBSCRIPTION_IDENTIFIER_AVAILABLE: 0x29,
  SHARED_SUBSCRIPTION_AVAILABLE: 0x2a,
} as const;

/** Bit flags for the client packets that carry properties. WILL is the will's property block in CONNECT. */
export const PROPERTY_SCOPE = {
  CONNECT: 1,
  WILL: 2,
  PUBLISH: 4,
  ACKNOWLEDGEMENT: 8,
  SUBSCRIBE: 16,
  UNSUBSCRIBE: 32,
  DISCONNECT: 64,
  AUTH: 128,
} as const;

type PropertyType = 'byte' | 'two-byte' | 'four-byte' | 'variable' | 'string' | 'binary' | 'pair';

interface PropertyRule {
  readonly name: string;
  readonly type: PropertyType;
  /** The {@link PROPERTY_SCOPE} flags of the packets in which a client may send the property. */
  readonly scopes: number;
  /** Packets in which only a server may send it. That is a protocol error, not a malformed packet (section 2.2.2.2). */
  readonly serverScopes?: number;
  /** Valid range of a numeric value. */
  readonly lowest?: number;
  readonly highest?: number;
}

const { CONNECT, WILL, PUBLISH, ACKNOWLEDGEMENT, SUBSCRIBE, UNSUBSCRIBE, DISCONNECT, AUTH } = PROPERTY_SCOPE;
const ALL_SCOPES = CONNECT | WILL | PUBLISH | ACKNOWLEDGEMENT | SUBSCRIBE | UNSUBSCRIBE | DISCONNECT | AUTH;

/** Table 2-4, with the ranges from each property's section. */
export const PROPERTY_RULES: ReadonlyMap<number, PropertyRule> = new Map<number, PropertyRule>([
  [0x01, { name: 'Payload Format Indicator', type: 'byte', scopes: PUBLISH | WILL, highest: 1 }],
  [0x02, { name: 'Message Expiry Interval', type: 'four-byte', scopes: PUBLISH | WILL }],
  [0x03, { name: 'Content Type', type: 'string', scopes: PUBLISH | WILL }],
  [0x08, { name: 'Response Topic', type: 'string', scopes: PUBLISH | WILL }],
  [0x09, { name: 'Correlation Data', type: 'binary', scopes: PUBLISH | WILL }],
  // A client may not send it with PUBLISH [MQTT-3.3.4-6].
  [
    0x0b,
    {
      name: 'Subscription Identifier',
      type: 'variable',
      scopes: SUBSCRIBE,
      serverScopes: PUBLISH,
      lowest: 1,
    },
  ],
  [0x11, { name: 'Session Expiry Interval', type: 'four-byte', scopes: CONNECT | DISCONNECT }],
  [0x12, { name: 'Assigned Client Identifier', type: 'string', scopes: 0 }],
  [0x13, { name: 'Server Keep Alive', type: 'two-byte', scopes: 0 }],
  [0x15, { name: 'Authentication Method', type: 'string', scopes: CONNECT | AUTH }],
  [0x16, { name: 'Authentication Data', type: 'binary', scopes: CONNECT | AUTH }],
  [0x17, { name: 'Request Problem Information', type: 'byte', scopes: CONNECT, highest: 1 }],
  [0x18, { name: 'Will Delay Interval', type: 'four-byte', scopes: WILL }],
  [0x19, { name: 'Request Response Information', type: 'byte', scopes: CONNECT, highest: 1 }],
  [0x1a, { name: 'Response Information', type: 'string', scopes: 0 }],
  [0x1c, { name: 'Server Reference', type: 'string', scopes: 0, serverScopes: DISCONNECT }],
  [0x1f, { name: 'Reason String', type: 'string', scopes: ACKNOWLEDGEMENT | DISCONNECT | AUTH }],
  [0x21, { name: 'Receive Maximum', type: 'two-byte', scopes: CONNECT, lowest: 1 }],
  [0x22, { name: 'Topic Alias Maximum', type: 'two-byte', scopes: CONNECT }],
  [0x23, { name: 'Topic Alias', type: 'two-byte', scopes: PUBLISH }],
  [0x24, { name: 'Maximum QoS', type: 'byte', scopes: 0 }],
  [0x25, { name: 'Retain Available', type: 'byte', scopes: 0 }],
  [0x26, { name: 'User Property', type: 'pair', scopes: ALL_SCOPES }],
  [0x27, { name: 'Maximum Packet Size', type: 'four-byte', scopes: CONNECT, lowest: 1 }],
  [0x28, { name: 'Wildcard Subscription Available', type: 'byte', scopes: 0 }],
  [0x29, { name: 'Subscription Identifier Available', type: 'byte', scopes: 0 }],
  [0x2a, { name: 'Shared Subscription Available', type: 'byte', scopes: 0 }],
]);

/**
 * Iterates over a property block. An unknown, truncated or misplaced property makes the packet malformed (section
 * 2.2.2.2). A server-only, duplicate or out-of-range property is a protocol error.
 */
export class PropertyCursor {
  id = 0;
  /** The value of a numeric property. */
  number = 0;
  /** Bounds of a string, of binary data, or of a user property's value. */
  valueStart = 0;
  valueEnd = 0;
  /** Bounds of a user property's name. */
  nameStart = 0;
  nameEnd = 0;

  #bytes: Buffer = EMPTY;
  #at = 0;
  #end = 0;
  #scope = 0;
  /** Bit set of the identifiers seen so far. The highest identifier is 42. */
  #seenLow = 0;
  #seenHigh = 0;

  open(bytes: Buffer, start: number, end: number, scope: number): void {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    this.#scope = scope;
    this.#seenLow = 0;
    this.#seenHigh = 0;
  }

  /** Releases the input buffer. */
  close(): void {
    this.#bytes = EMPTY;
  }

  next(): boolean {
    if (this.#at >= this.#end) return false;
    this.id = this.#readVariableByteInteger('Property Identifier');
    const rule = PROPERTY_RULES.get(this.id);
    if (!rule) throw malformed(`Unknown property 0x${this.id.toString(16)}`);
    this.#readValue(rule);
    if ((rule.scopes & this.#scope) === 0) throw this.#wrongPacketError(rule);
    if (this.id !== PROPERTY.USER_PROPERTY) this.#markSeen(rule);
    return true;
  }

  #wrongPacketError({ name, serverScopes = 0 }: PropertyRule): MqttError {
    if ((serverScopes & this.#scope) !== 0)
      return protocolError(`Only a server may send ${name} in this packet`);
    return malformed(`${name} is not allowed in this packet`);
  }

  #readValue(rule: PropertyRule): void {
    switch (rule.type) {
      case 'byte':
        this.number = this.#readInteger(1, rule.name);
        break;
      case 'two-byte':
        this.number = this.#readInteger(2, rule.name);
        break;
      case 'four-byte':
        this.number = this.#readInteger(4, rule.name);
        break;
      case 'variable':
        this.number = this.#readVariableByteInteger(rule.name);
        break;
      case 'string':
        this.#readSlice(rule.name, true);
        return;
      case 'binary':
        this.#readSlice(rule.name, false);
        return;
      case 'pair':
        this.#readSlice(rule.name, true);
        this.nameStart = this.valueStart;
        this.nameEnd = this.valueEnd;
        this.#readSlice(rule.name, true);
        return;
      default:
        rule.type satisfies never;
    }
    if (this.number < (rule.lowest ?? 0) || this.number > (rule.highest ?? Number.MAX_SAFE_INTEGER)) {
      throw protocolError(`${rule.name} cannot be ${this.number}`);
    }
  }

  #markSeen(rule: PropertyRule): void {
    const bit = 1 << (this.id & 31);
    const seen = this.id < 32 ? this.#seenLow : this.#seenHigh;
    if ((seen & bit) !== 0) throw protocolError(`Duplicate property ${rule.name}`);
    if (this.id < 32) this.#seenLow |= bit;
    else this.#seenHigh |= bit;
  }

  #readInteger(count: number, name: string): number {
    if (this.#at + count > this.#end) throw malformed(`Properties are truncated in ${name}`);
    let value = 0;
    for (const end = this.#at + count; this.#at < end; this.#at++)
      value = value * 256 + this.#bytes[this.#at]!;
    return value;
  }

  #readVariableByteInteger(name: string): number {
    let value = 0;
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = this.#readInteger(1, name);
      value |= (byte & 0x7f) << shift;
      if (byte >= 0x80) continue;
      if (byte === 0 && shift > 0) throw malformed(`${name} is not minimally encoded`);
      return value;
    }
    throw malformed(`${name} is longer than four bytes`);
  }

  #readSlice(name: string, isString: boolean): void {
    const length = this.#readInteger(2, name);
    if (this.#at + length > this.#end) throw malformed(`Properties are truncated in ${name}`);
    this.valueStart = this.#at;
    this.#at += length;
    this.valueEnd = this.#at;
    if (isString && !isMqttUtf8(this.#bytes, this.valueStart, this.valueEnd)) {
      throw malformed(`${name} is not a valid MQTT UTF-8 string`);
    }
  }
}

const EMPTY = Buffer.alloc(0);
