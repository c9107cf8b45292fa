// Chooses the QoS 0 messages to drop while a client is past `mqtt.qos0_lag_max`. Every MQTT topic has the same allowance
// of late messages, so busy topics lose messages and quiet ones do not.

const ALLOWANCE_BYTES = 16 * 1024;
/** The topics also share this fraction of the dropped bytes, so that the allowance lasts through a long backlog. */
const DROPPED_FRACTION = 1 / 64;
/** Added to each payload's size. */
const MESSAGE_BYTES = 256;
/** Limit on the estimated memory for topic names. Further topics have no allowance. */
const HELD_BYTES_MAX = 256 * 1024;
const ENTRY_BYTES = 48;

export class LoadShedding {
  readonly #sentBytesByTopic = new Map<string, number>();
  #heldBytes = 0;
  #droppedBytes = 0;

  /** Accounts for a late message. Returns whether to drop it. */
  drops(topic: string, payloadBytes: number): boolean {
    const sentBytesByTopic = this.#sentBytesByTopic;
    const sentBytes = sentBytesByTopic.get(topic);
    const isAllowed =
      sentBytes === undefined
        ? this.#heldBytes < HELD_BYTES_MAX
        : sentBytes < ALLOWANCE_BYTES + (this.#droppedBytes * DROPPED_FRACTION) / sentBytesByTopic.size;
    if (!isAllowed) {
      this.#droppedBytes += MESSAGE_BYTES + payloadBytes;
      return true;
    }
    if (sentBytes === undefined) this.#heldBytes += ENTRY_BYTES + topic.length;
    sentBytesByTopic.set(topic, (sentBytes ?? 0) + MESSAGE_BYTES + payloadBytes);
    return false;
  }
}
