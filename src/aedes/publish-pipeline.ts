// Orders the disk writes behind `aedes.publish`.
//
// aedes records a QoS 2 packet identifier, stores the retained message, fills the session queues and only then emits. It
// undoes nothing if the emitter rejects the message, and a publish with fewer writes overtakes one with more. The pipeline
// therefore collects those writes and runs these stages, each in publish order:
//
//   1. Append to the log. A rejected message leaves no state behind.
//   2. Write the retained message and the session queues, then the QoS 2 packet identifier.
//   3. Report that the message is stored, and deliver it to listeners.
//
// The persistence and emitter interfaces do not say which calls belong to one publish, so `attach` wraps `publish`.
import { randomUUID } from 'node:crypto';
import { AedesStoreError } from './aedes-state.ts';
import type { Origin } from './deliveries.ts';
import type { AedesPacket } from './packets.ts';
import { Sequencer } from './sequencer.ts';

export type Done = (error?: Error | null) => void;
type Write = (origin: Origin) => Promise<void>;

/** The members of an aedes broker that the pipeline uses. */
export interface PublishingBroker {
  /** The last `brokerCounter` that aedes assigned. */
  readonly counter: number;
  publish(packet: AedesPacket, client?: object | Done | null, done?: Done): void;
}

/** The emitter's part of a publish. */
export interface Emission {
  append(): Promise<void>;
  /** Calls `onStart` just before the listeners, which a concurrency limit can delay. */
  deliver(origin: Origin, onStart: () => void): void;
  fail(error: unknown): void;
}

/** The persistence's part of a QoS 2 publish from a client. */
export interface Receipt {
  /** Records the packet identifier, so that a resend is recognised as a duplicate. */
  write(): Promise<void>;
  /** Called when the publish has been stored or has failed. */
  settle(): void;
}

interface PacketIdentity {
  readonly topic?: string | undefined;
  readonly brokerCounter?: unknown;
}

/** A publish that has not reached the emitter yet. */
interface PendingPublish {
  /** aedes' copy of the packet, once it has been seen. */
  packet?: PacketIdentity;
  readonly writes: Write[];
  /** Stops collecting writes and starts the stages. `emission` is omitted if aedes rejected the publish. */
  finish(emission?: Emission): void;
}

const createStages = () => ({ append: new Sequencer(), write: new Sequencer(), deliver: new Sequencer() });

export class PublishPipeline {
  /** Replaces aedes' broker ID in queue entries, because aedes' own ID and counter can repeat after a restart. */
  readonly #brokerId = `polylog-${randomUUID()}`;
  #counter = 0;
  #isClosed = false;
  #broker: PublishingBroker | undefined;
  /**
   * Keyed by {@link publishKey}. Publishes share a key only if the application republishes a packet that it received.
   */
  readonly #pendingPublishes = new Map<string, PendingPublish[]>();
  /** The write results of publishes that have not reached the listeners yet, keyed by their `#counter` value. */
  readonly #undelivered = new Map<number, Promise<unknown>>();
  readonly #receipts = new WeakMap<AedesPacket, () => Receipt>();
  readonly #storedCallbacks = new WeakMap<AedesPacket, () => void>();

  /** @param skipsLog selects messages that are not appended, and so need not wait for those that are. */
  attach(broker: PublishingBroker, skipsLog: (packet: AedesPacket) => boolean): void {
    this.#broker = broker;
    const publish = broker.publish.bind(broker);
    const loggedStages = createStages();
    const unloggedStages = createStages();
    broker.publish = (packet, client, done) => {
      if (typeof packet.topic !== 'string') return publish(packet, client, done);
      const [sender, callback] = typeof client === 'function' ? [null, client as Done] : [client, done];
      if (this.#isClosed) return callback?.(new AedesStoreError('closed', 'mqemitter is closed'));
      // The counter that aedes-packet is about to give its copy.
      const key = publishKey({
        topic: packet.topic,
        brokerCounter: packet.brokerCounter || broker.counter + 1,
      });
      const receipt = this.#receipts.get(packet)?.();
      this.#receipts.delete(packet);
      const onStored = this.#storedCallbacks.get(packet);
      this.#storedCallbacks.delete(packet);
      const stages = skipsLog(packet) ? unloggedStages : loggedStages;
      const pendingPublish = this.#begin(key, stages, receipt, onStored);
      try {
        publish(packet, sender, function (this: unknown, ...results) {
          pendingPublish.finish();
          callback?.apply(this, results);
        });
      } catch (error) {
        pendingPublish.finish();
        throw error;
      }
    };
  }

  get isAttached(): boolean {
    return this.#broker !== undefined;
  }

  /** Calls `begin` when aedes publishes this QoS 2 packet. */
  deferReceipt(packet: AedesPacket, begin: () => Receipt): void {
    this.#receipts.set(packet, begin);
  }

  /** Calls `onStored` when the next publish of this packet is on disk, before any listener receives it. */
  whenStored(packet: AedesPacket, onStored: () => void): void {
    this.#storedCallbacks.set(packet, onStored);
  }

  /** Postpones a write until the packet is in the log. Returns false if the packet is not being published. */
  deferWrite(packet: AedesPacket, write: Write): boolean {
    const pendingPublish = this.#find(packet);
    pendingPublish?.writes.push(write);
    return pendingPublish !== undefined;
  }

  /** Starts the stages. Returns false if the packet did not come through `aedes.publish`. */
  emit(packet: PacketIdentity, emission: Emission): boolean {
    const pendingPublish = this.#find(packet);
    pendingPublish?.finish(emission);
    return pendingPublish !== undefined;
  }

  /** Whether a queued message has yet to be passed to the emitter's listeners. */
  isUndelivered({ brokerId, brokerCounter = -1 }: Origin): boolean {
    return brokerId === this.#brokerId && this.#undelivered.has(brokerCounter);
  }

  /** Rejects new publishes. Resolves when those already begun, such as wills, have been stored or have failed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#undelivered.values());
  }

  #find(packet: PacketIdentity): PendingPublish | undefined {
    const candidates = this.#pendingPublishes.get(publishKey(packet)) ?? [];
    const match =
      candidates.find((candidate) => candidate.packet === packet) ??
      candidates.find((candidate) => candidate.packet === undefined) ??
      candidates[0];
    if (match !== undefined) match.packet = packet;
    return match;
  }

  #begin(
    key: string,
    stages: ReturnType<typeof createStages>,
    receipt: Receipt | undefined,
    onStored: (() => void) | undefined,
  ): PendingPublish {
    const origin = { brokerId: this.#brokerId, brokerCounter: ++this.#counter };
    const sameKeyPublishes = this.#pendingPublishes.get(key) ?? [];
    let emission: Emission | undefined;
    const { promise: collected, resolve: onCollected } = Promise.withResolvers<void>();
    const pendingPublish: PendingPublish = {
      writes: [],
      finish: (result) => {
        const index = sameKeyPublishes.indexOf(pendingPublish);
        if (index < 0) return;
        sameKeyPublishes.splice(index, 1);
        if (sameKeyPublishes.length === 0) this.#pendingPublishes.delete(key);
        emission = result;
        onCollected();
      },
    };
    sameKeyPublishes.push(pendingPublish);
    this.#pendingPublishes.set(key, sameKeyPublishes);

    const appended = stages.append.run(collected, () => emission?.append());
    const written = stages.write.run(appended, async () => {
      if (emission === undefined) return;
      await Promise.all(pendingPublish.writes.map((write) => write(origin)));
      // The packet identifier is written last, so that a crash can duplicate an unacknowledged message but never lose
      // it.
      await receipt?.write();
    });
    const untrack = (): void => void this.#undelivered.delete(origin.brokerCounter);
    const outcome = written.then(
      () => undefined,
      (error: unknown) => ({ error }),
    );
    this.#undelivered.set(origin.brokerCounter, outcome);
    // Rejects only if the application's own callback throws.
    void stages.deliver.run(outcome, (failure) => {
      receipt?.settle();
      if (emission !== undefined && failure === undefined) {
        onStored?.();
        return emission.deliver(origin, untrack);
      }
      untrack();
      emission?.fail(failure?.error);
    });
    return pendingPublish;
  }
}

function publishKey({ brokerCounter, topic }: PacketIdentity): string {
  return `${brokerCounter} ${topic}`;
}
