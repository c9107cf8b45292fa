// The erasures of devices, as readers and caches see them. src/erasure/ carries them out.

/** The messages of one or more erasures. */
export interface ErasedMessages {
  /** The IDs of the Kafka topics that may have held some. */
  readonly topicIds: readonly string[];
  /** @param stamp the message's arrival stamp, or 0 if it has none */
  includes(mqttTopic: string, stamp: number): boolean;
}

export interface PayloadBytes {
  readonly bytes: Buffer;
  readonly payloadStart: number;
  readonly payloadEnd: number;
}

export interface Erasures {
  /** Defined once the Kafka topic may have gaps from an erasure. It changes whenever one has finished there. */
  versionOf(topicId: string): number | undefined;
  /** Whether an unfinished erasure covers a delayed message. */
  coversDelayed(mqttTopic: () => string, acceptedAtMs: number): boolean;
  /**
   * Whether a message's own timestamp, or that of a reading in its JSON payload, lies within the time of its device's former customer, and the current
   * customer was not given that history. The publisher must then store it below `WITHHELD_PREFIX`.
   */
  withholds(mqttTopic: string, timestampMs: number | undefined, payload: PayloadBytes): boolean;
  /**
   * Calls the listener once no replica has the messages. The erasure finishes when it resolves, and repeats it if it
   * rejects. Returns a function that unsubscribes.
   */
  onErased(listener: (messages: ErasedMessages) => Promise<void>): () => void;
}
