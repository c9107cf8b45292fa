// The parts of the admin API's responses that several screens use. /docs has the complete schemas.

export type Role = 'viewer' | 'operator' | 'admin';
export type Protocol = 'kafka' | 'mqtt' | 'http';
export type Encoding = 'utf8' | 'base64' | null;

export interface Session {
  security: boolean;
  anonymous: boolean;
  user: string | null;
  role: Role | null;
  csrfToken: string | null;
  instanceId: string;
}

export interface Page<T> {
  items: T[];
  next: string | null;
}

export interface Topic {
  topic: string;
  partitions: number;
  internal: boolean;
  declared: boolean;
  uncompressedBytes: number;
  cleanupPolicy: string;
  bytes: number;
  records: number;
}

/** A key or value that the hub has decoded, as `decode=text` returns it. */
export interface Decoded {
  format?: 'avro' | 'json-schema' | 'protobuf' | 'sparkplug-b';
  schemaId?: number;
  text?: string;
  /** The full size, present if `text` is truncated. */
  textBytes?: number;
  warning?: string;
  error?: string;
}

export interface EncodedValue {
  value: string | null;
  valueEncoding: Encoding;
  /** The full size, present if `value` is truncated. */
  valueBytes?: number;
  decodedValue?: Decoded | undefined;
}

export interface Header extends EncodedValue {
  name: string;
}

export interface Position {
  topic: string;
  partition: number;
  offset: number;
}

export interface LogRecord extends Position, EncodedValue {
  timestampMs: number;
  key: string | null;
  keyEncoding: Encoding;
  decodedKey?: Decoded;
  headers: Header[];
  producerId?: number;
  transactional?: true;
  mqtt?: { clientId?: string; topic?: string };
}

export interface MappingRule {
  index: number;
  match: string;
  preset: string | null;
  topic: string | null;
  key: string;
  qos: number;
  direction: string;
  from: string | null;
}

export type TopicSource = 'header' | 'rule' | 'key' | 'name';

export interface MqttForm {
  topic: string;
  by: TopicSource;
  rule: MappingRule | null;
  delivers: boolean;
  expired: boolean;
  qos: number;
  retain: boolean;
  userProperties: { name: string; value: string }[];
  contentType?: string;
  responseTopic?: string;
  correlationData?: string;
  expirySeconds?: number;
  payloadFormat?: 'bytes' | 'utf8';
}

export interface RecordForms {
  kafka: { headers: Header[] };
  mqtt: MqttForm | null;
}

export interface Consumer {
  protocol: 'kafka' | 'mqtt';
  id: string;
  state: string;
  lag: number;
  /** For MQTT: the messages that wait, whereas `lag` includes the records of other topics. */
  queued?: number;
  queuedIsEstimate?: boolean;
  /** Records in partitions without a commit. If positive, `lag` is a lower bound. */
  uncommittedRecords?: number;
  /** Kafka topics or MQTT filters. */
  reads: string[];
}
