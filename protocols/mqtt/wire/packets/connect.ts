// CONNECT (section 3.1).
//
//   protocol name | protocol level | connect flags | keep alive | properties (v5)
//   client identifier | will properties (v5), will topic, will payload | user name | password
import { BRIDGE_PROPERTY } from '../../../mapping/bridge-names.ts';
import { MqttError, malformed, protocolError } from '../../errors.ts';
import { REASON } from '../../reason-codes.ts';
import { hasWildcard, MessageProperties } from './message-properties.ts';
import { PacketReader } from './packet-reader.ts';
import { PROPERTY, PROPERTY_SCOPE, PropertyCursor } from './properties.ts';
import type { QoS, Version } from './publish.ts';

export interface ConnectPacket {
  readonly version: Version;
  /** The protocol level has Mosquitto's bridge flag: 0x83 or 0x84. */
  readonly isBridge: boolean;
  /** Clean Session in MQTT 3, Clean Start in MQTT 5. */
  readonly clean: boolean;
  readonly keepAliveSeconds: number;
  readonly clientId: string;
  readonly will: WillPacket | undefined;
  readonly userName: string | undefined;
  readonly password: Buffer | undefined;
  readonly sessionExpirySeconds: number;
  /** Defaults to 65,535 (section 3.1.2.11.3). */
  readonly receiveMaximum: number;
  /** Maximum Packet Size; unlimited by default. */
  readonly packetBytesMax: number;
  readonly topicAliasMaximum: number;
  /** Request Problem Information (section 3.1.2.11.7). If it is absent, the default is true. */
  readonly wantsProblemInformation: boolean | undefined;
  readonly wantsResponseInformation: boolean;
  /** The client is the bridge of another hub. */
  readonly isHubBridge: boolean;
  readonly authenticationMethod: string | undefined;
  readonly authenticationData?: Buffer | undefined;
}

/** A will, copied out of the input buffer. Positions in `properties` refer to `bytes`. */
export interface WillPacket {
  readonly topic: string;
  readonly payload: Buffer;
  readonly qos: QoS;
  readonly retain: boolean;
  readonly bytes: Buffer;
  readonly properties: MessageProperties;
}

/** An unsupported protocol level. The CONNACK uses the format that every version can read. */
export class UnsupportedVersion extends MqttError {
  constructor(message: string) {
    super('unsupported-version', REASON.PROTOCOL_ERROR, message);
  }
}

/** The fields needed to encode an error CONNACK if parsing fails partway. */
export interface ConnectProgress {
  version: Version | undefined;
  packetBytesMax: number;
}

const BRIDGE_LEVEL_FLAG = 0x80;
const FLAG = { RESERVED: 1, CLEAN: 2, WILL: 4, WILL_RETAIN: 32, PASSWORD: 64, USER_NAME: 128 } as const;

/** @param progress is updated as soon as its fields have been read. */
export function readConnect(
  bytes: Buffer,
  start: number,
  end: number,
  progress: ConnectProgress,
): ConnectPacket {
  const reader = new PacketReader(bytes, start, end);
  const { version, isBridge } = readProtocol(reader, progress);
  progress.version = version;
  const flags = readFlags(reader, version);
  const keepAliveSeconds = reader.twoByteInteger('Keep Alive');
  const properties = readConnectProperties(reader, version);
  progress.packetBytesMax = properties.packetBytesMax;
  const clientId = reader.string('Client Identifier', 'refused');
  const will = (flags & FLAG.WILL) !== 0 ? readWill(reader, flags, version) : undefined;
  const userName = isFieldPresent(reader, flags, FLAG.USER_NAME, version)
    ? reader.string('User Name', 'refused')
    : undefined;
  const password = isFieldPresent(reader, flags, FLAG.PASSWORD, version)
    ? reader.binary('Password')
    : undefined;
  reader.expectEnd('CONNECT');
  const clean = (flags & FLAG.CLEAN) !== 0;
  return { version, isBridge, clean, keepAliveSeconds, clientId, will, userName, password, ...properties };
}

/** MQTT 3.1 lets a user name or password be missing although its flag is set (MQTT 3.1, section 3.1). */
function isFieldPresent(reader: PacketReader, flags: number, flag: number, version: Version): boolean {
  return (flags & flag) !== 0 && !(version === 3 && reader.remaining === 0);
}

/** [MQTT-3.1.2-1], [MQTT-3.1.2-2]. MQIsdp is the protocol name of MQTT 3.1. */
function readProtocol(
  reader: PacketReader,
  progress: ConnectProgress,
): Pick<ConnectPacket, 'version' | 'isBridge'> {
  const name = reader.string('Protocol Name', 'allowed');
  const level = reader.byte('Protocol Level');
  if (name !== 'MQTT' && name !== 'MQIsdp') {
    // Only level 5 gets a CONNACK; other peers may not understand one [MQTT-3.1.2-1].
    if (level === 5) progress.version = 5;
    throw new MqttError(
      'protocol-name',
      REASON.UNSUPPORTED_PROTOCOL_VERSION,
      'Protocol Name must be MQTT or MQIsdp',
    );
  }
  if (name === 'MQTT' && level === 5) return { version: 5, isBridge: false };
  const version = name === 'MQTT' ? 4 : 3;
  if ((level & ~BRIDGE_LEVEL_FLAG) === version) return { version, isBridge: level !== version };
  throw new UnsupportedVersion(`Unsupported protocol ${name} level ${level}`);
}

function readFlags(reader: PacketReader, version: Version): number {
  const flags = reader.byte('Connect Flags');
  // MQTT 3.1 ignores the reserved flag (MQTT 3.1, section 3.1).
  if (version > 3 && (flags & FLAG.RESERVED) !== 0)
    throw malformed('CONNECT has the reserved flag set [MQTT-3.1.2-3]');
  const willQos = (flags >> 3) & 3;
  if ((flags & FLAG.WILL) === 0 && (willQos > 0 || (flags & FLAG.WILL_RETAIN) !== 0)) {
    throw malformed('Will QoS and Will Retain require the Will Flag [MQTT-3.1.2-11] [MQTT-3.1.2-13]');
  }
  if (willQos === 3) throw malformed('Invalid Will QoS 3 [MQTT-3.1.2-12]');
  const withPasswordOnly = (flags & (FLAG.USER_NAME | FLAG.PASSWORD)) === FLAG.PASSWORD;
  // Only MQTT 5 allows a password without a user name (section 3.1.2.9).
  if (version < 5 && withPasswordOnly) throw malformed('A password requires a user name [MQTT-3.1.2-22]');
  return flags;
}

function readConnectProperties(reader: PacketReader, version: Version) {
  const values = {
    sessionExpirySeconds: 0,
    receiveMaximum: 65_535,
    packetBytesMax: Number.MAX_SAFE_INTEGER,
    topicAliasMaximum: 0,
    wantsProblemInformation: undefined as boolean | undefined,
    wantsResponseInformation: false,
    isHubBridge: false,
    authenticationMethod: undefined as string | undefined,
    authenticationData: undefined as Buffer | undefined,
  };
  if (version < 5) return values;
  const end = reader.propertiesEnd();
  const cursor = new PropertyCursor();
  cursor.open(reader.bytes, reader.at, end, PROPERTY_SCOPE.CONNECT);
  while (cursor.next()) {
    if (cursor.id === PROPERTY.SESSION_EXPIRY_INTERVAL) values.sessionExpirySeconds = cursor.number;
    else if (cursor.id === PROPERTY.RECEIVE_MAXIMUM) values.receiveMaximum = cursor.number;
    else if (cursor.id === PROPERTY.MAXIMUM_PACKET_SIZE) values.packetBytesMax = cursor.number;
    else if (cursor.id === PROPERTY.TOPIC_ALIAS_MAXIMUM) values.topicAliasMaximum = cursor.number;
    else if (cursor.id === PROPERTY.REQUEST_PROBLEM_INFORMATION) {
      values.wantsProblemInformation = cursor.number === 1;
    } else if (cursor.id === PROPERTY.REQUEST_RESPONSE_INFORMATION) {
      values.wantsResponseInformation = cursor.number === 1;
    } else if (cursor.id === PROPERTY.AUTHENTICATION_DATA) {
      values.authenticationData = Buffer.from(reader.bytes.subarray(cursor.valueStart, cursor.valueEnd));
    } else if (cursor.id === PROPERTY.AUTHENTICATION_METHOD) {
      values.authenticationMethod = reader.bytes.toString('utf8', cursor.valueStart, cursor.valueEnd);
    } else if (cursor.id === PROPERTY.USER_PROPERTY) {
      values.isHubBridge ||=
        reader.bytes.toString('utf8', cursor.nameStart, cursor.nameEnd) === BRIDGE_PROPERTY;
    }
  }
  // Section 3.1.2.11.10.
  if (values.authenticationData !== undefined && values.authenticationMethod === undefined) {
    throw protocolError('Authentication Data requires an Authentication Method');
  }
  reader.at = end;
  return values;
}

const NO_PROPERTIES = Buffer.alloc(0);

function readWill(reader: PacketReader, flags: number, version: Version): WillPacket {
  const properties = new MessageProperties();
  let bytes = NO_PROPERTIES;
  if (version === 5) {
    const end = reader.propertiesEnd();
    bytes = Buffer.from(reader.bytes.subarray(reader.at, end));
    properties.read(bytes, 0, bytes.length, PROPERTY_SCOPE.WILL);
    reader.at = end;
  }
  const topicStart = reader.at + 2;
  const topic = reader.string('Will Topic', 'refused');
  if (topic === '' || hasWildcard(reader.bytes, topicStart, reader.at)) {
    throw new MqttError('topic-name', REASON.TOPIC_NAME_INVALID, 'Will topic is empty or has wildcards');
  }
  const payload = reader.binary('Will Payload');
  const qos = ((flags >> 3) & 3) as QoS; // readFlags rejects 3
  return { topic, payload, qos, retain: (flags & FLAG.WILL_RETAIN) !== 0, bytes, properties };
}
