// The MQTT topics of Sparkplug B: `spBv1.0/GROUP/TYPE/NODE[/DEVICE]`, also below a prefix that a bridge has added.

export const SPARKPLUG_LEVEL = 'spBv1.0';

/** STATE messages are JSON, and do not match. */
const TOPIC = /(?:^|\/)spBv1\.0\/[^/]+\/([ND])(BIRTH|DEATH|DATA|CMD)\/([^/]+)(\/[^/]+)?$/;
/** The tags of a payload's `timestamp`, `metrics` and `seq`. They are control characters, so no text starts with one. */
const FIRST_TAGS: readonly number[] = [0x08, 0x12, 0x18];
/** A compressed payload can start with its `uuid`: that tag, which is a quote, and the length. */
const [UUID_TAG, COMPRESSED_UUID_LENGTH] = [0x22, 18];

export type SparkplugKind = 'BIRTH' | 'DEATH' | 'DATA' | 'CMD';

export interface SparkplugTopic {
  /** Everything before the message type, including the prefix and the last slash. */
  readonly group: string;
  readonly owner: 'N' | 'D';
  readonly kind: SparkplugKind;
  readonly node: string;
  /** Empty, or a slash and the device's name. */
  readonly device: string;
}

export function parseSparkplugTopic(mqttTopic: string): SparkplugTopic | undefined {
  const match = mqttTopic.includes(SPARKPLUG_LEVEL) ? TOPIC.exec(mqttTopic) : null;
  if (match === null) return undefined;
  const [, owner, kind, node, device = ''] = match as unknown as [
    string,
    SparkplugTopic['owner'],
    SparkplugKind,
    string,
    string?,
  ];
  const group = mqttTopic.slice(0, -`${owner}${kind}/${node}${device}`.length);
  return { group, owner, kind, node, device };
}

/** The topic of another message of the same node or device. */
export function siblingTopic({ group, owner, node, device }: SparkplugTopic, kind: SparkplugKind): string {
  return `${group}${owner}${kind}/${node}${device}`;
}

/** The topic of a message of the node itself, or of the device's node. */
export function nodeTopic({ group, node }: SparkplugTopic, kind: SparkplugKind): string {
  return `${group}N${kind}/${node}`;
}

/**
 * Returns the topic's parts if the message is Sparkplug B. Below a prefix, the payload must look like it too, because
 * translators publish JSON to such topics.
 */
export function sparkplugMessage(
  mqttTopic: string,
  bytes: Uint8Array,
  start = 0,
  end = bytes.length,
): SparkplugTopic | undefined {
  const topic = end > start ? parseSparkplugTopic(mqttTopic) : undefined;
  if (topic === undefined || mqttTopic.startsWith(`${SPARKPLUG_LEVEL}/`)) return topic;
  const tag = bytes[start]!;
  const isProtobuf =
    FIRST_TAGS.includes(tag) || (tag === UUID_TAG && bytes[start + 1] === COMPRESSED_UUID_LENGTH);
  return isProtobuf ? topic : undefined;
}

/** Whether a topic filter can match a Sparkplug topic, with any prefix. */
export function mayMatchSparkplug(filter: string): boolean {
  const levels = filter.split('/');
  return (
    levels.at(-1) === '#' || levels.slice(-5, -3).some((level) => level === SPARKPLUG_LEVEL || level === '+')
  );
}
