// Tails all partitions, and passes the records of other writers to a broker.

import type {
  Partition,
  RecordCursor,
  RecordRange,
  TailerHandle,
  TopicView,
} from '../../protocols/port/index.ts';
import type { Port } from '../embedded/port.ts';
import { AedesStoreError } from './aedes-state.ts';
import type { LogOffsets } from './log-offsets.ts';
import type { AedesPacket } from './packets.ts';
import { hasOrigin, recordToPacket } from './record-packets.ts';

const RETRY_MS = 1000;

export interface LogMessagesOptions {
  readonly port: Port;
  /** aedes deduplicates packets by this ID and their counter. */
  readonly brokerId: string;
  /** Marks the broker's own records, which are skipped. */
  readonly origin: Buffer;
  /** The partition's next message waits until this resolves. `onStored` may be called before the listeners are. */
  publish(packet: AedesPacket, onStored: () => void): Promise<void>;
  /** Without this, reading starts at the end of each log. */
  readonly resume?: {
    readonly offsets: LogOffsets;
    /** Retains and queues a message that arrived while the broker was not running. */
    store(packet: AedesPacket): Promise<void>;
  };
}

export class LogMessages {
  /** Resolves when the backlog is stored, or a fault delays that. Newer records wait for it. */
  readonly caughtUp: Promise<void>;
  readonly #options: LogMessagesOptions;
  readonly #cursor: RecordCursor;
  readonly #tailers = new Map<Partition, TailerHandle>();
  /** The end of the backlog, for each partition that has not reached it. */
  readonly #backlogEnds = new Map<Partition, number>();
  readonly #stopListening: () => void;
  #onCaughtUp: (() => void) | undefined;
  #counter = 0;
  #isClosed = false;

  constructor(options: LogMessagesOptions) {
    const { hub } = options.port;
    this.#options = options;
    this.#cursor = hub.cursor();
    this.caughtUp = new Promise((resolve) => {
      this.#onCaughtUp = resolve;
    });
    for (const topic of hub.topics.list()) this.#tailTopic(topic, false);
    if (this.#backlogEnds.size === 0) this.#onCaughtUp?.();
    this.#stopListening = hub.topics.onChange(({ kind, topic }) => {
      if (kind === 'deleted') this.#removeTopic(topic);
      else this.#tailTopic(topic, true);
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#stopListening();
    for (const tailer of this.#tailers.values()) tailer.close();
    this.#tailers.clear();
    this.#onCaughtUp?.();
  }

  #tailTopic(topic: TopicView, isNew: boolean): void {
    if (topic.internal) return;
    const { port, resume } = this.#options;
    for (const partition of topic.partitions) {
      if (this.#tailers.has(partition)) continue;
      const end = partition.lastStableOffset;
      const fromOffset = isNew ? 0 : (resume?.offsets.get(topic, partition) ?? end);
      if (!isNew && fromOffset < end) this.#backlogEnds.set(partition, end);
      const tailer = port.hub.follow(partition, {
        fromOffset,
        onRange: (range) => this.#read(topic, partition, range),
        onSkip: (_, toOffset) => this.#advance(topic, partition, toOffset, false),
        onError: (refusal, message) => {
          const fields = { topic: topic.name, partition: partition.partition, refusal, message };
          port.hub.log.error('aedes-log-unreadable', fields);
          this.#endBacklog(partition);
        },
      });
      this.#tailers.set(partition, tailer);
    }
  }

  #removeTopic(topic: TopicView): void {
    for (const partition of topic.partitions) {
      this.#tailers.get(partition)?.close();
      this.#tailers.delete(partition);
      this.#endBacklog(partition);
    }
  }

  /** All partitions share the cursor, so the whole range is decoded before the first await. */
  async #read(topic: TopicView, partition: Partition, range: RecordRange): Promise<void> {
    const { port, origin } = this.#options;
    const { nextOffset } = range;
    const cursor = this.#cursor;
    const messages: { readonly packet: AedesPacket; readonly offset: number }[] = [];
    cursor.reset(range);
    while (cursor.nextBatch()) {
      while (cursor.nextRecord()) {
        const packet = hasOrigin(cursor, origin) ? undefined : recordToPacket(port, cursor, partition);
        if (packet !== undefined) messages.push({ packet, offset: cursor.offset });
      }
    }
    for (const { packet, offset } of messages) {
      // The records before this one need nothing more.
      this.#advance(topic, partition, offset, false);
      const onStored = (): void => this.#advance(topic, partition, offset + 1, true);
      if (!this.#backlogEnds.has(partition)) await this.caughtUp;
      while (!this.#isClosed && !(await this.#pass(partition, packet, onStored)))
        await new Promise<void>((resolve) => port.hub.clock.setTimer(RETRY_MS, resolve));
      if (this.#isClosed) return;
    }
    this.#advance(topic, partition, nextOffset, false);
  }

  /** Returns false if the message could not be stored, and must be passed again. */
  async #pass(partition: Partition, message: AedesPacket, onStored: () => void): Promise<boolean> {
    const { port, brokerId, publish, resume } = this.#options;
    const packet = { ...message, brokerId, brokerCounter: ++this.#counter };
    let isStored = false;
    const noteStored = (): void => {
      isStored = true;
      onStored();
    };
    try {
      await (this.#backlogEnds.has(partition) ? resume?.store(packet) : publish(packet, noteStored));
    } catch (error) {
      port.hub.log.error('aedes-message-failed', { topic: packet.topic, error });
      if (!isStored && error instanceof AedesStoreError && error.isTemporary) {
        this.#endBacklog(partition);
        return false;
      }
    }
    onStored();
    return true;
  }

  #advance(topic: TopicView, partition: Partition, offset: number, followsMessage: boolean): void {
    this.#options.resume?.offsets.advance(topic, partition, offset, followsMessage);
    if (offset >= (this.#backlogEnds.get(partition) ?? Infinity)) this.#endBacklog(partition);
  }

  #endBacklog(partition: Partition): void {
    if (this.#backlogEnds.delete(partition) && this.#backlogEnds.size === 0) this.#onCaughtUp?.();
  }
}
