// The rows of `npm run bench:feeds`, and the messages that they send.

export interface FeedRow {
  readonly name: string;
  readonly screens: number;
  /** Each group of screens follows its own part of the MQTT topics. */
  readonly groups: number;
  readonly qos: 0 | 1;
  readonly sender: 'mqtt' | 'kafka';
  /** Messages per second, unless the rate is measured. */
  readonly rate: number;
}

function row(screens: number, groups: number, qos: 0 | 1, sender: FeedRow['sender'], rate: number): FeedRow {
  const name = `${screens}-screens-qos${qos}-${sender}${groups > 1 ? `-${groups}-groups` : ''}`;
  return { name, screens, groups, qos, sender, rate };
}

export const FEED_ROWS: readonly FeedRow[] = [
  row(20, 1, 0, 'kafka', 40_000),
  row(60, 1, 1, 'mqtt', 4000),
  row(200, 1, 0, 'mqtt', 4500),
  row(200, 4, 1, 'kafka', 5000),
  row(1000, 1, 0, 'kafka', 500),
  row(1000, 1, 1, 'mqtt', 100),
  row(1000, 10, 0, 'mqtt', 4500),
];

export const KAFKA_TOPIC = 'feed';
export const PARTITIONS = 4;
export const MQTT_TOPICS = 100;
export const PAYLOAD = Buffer.alloc(64, 'x');

/** All names have the same length, so a screen finds its packets without parsing them. */
export function topicOf(message: number, groups: number): string {
  return `${KAFKA_TOPIC}/${message % groups}/${String(message % MQTT_TOPICS).padStart(2, '0')}`;
}

export const PACKET_ID_AT = 4 + topicOf(0, 1).length;
