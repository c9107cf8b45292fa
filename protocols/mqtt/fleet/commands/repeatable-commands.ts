// The commands that a connection has sent at QoS 1, and that the next one could repeat. A later command at QoS 0 or 2 is
// never repeated, so it overtakes them: otherwise the device would end on the older one.
import type { Session } from '../../sessions/live/session.ts';

/** Acknowledged commands are remembered up to this number, because a crash can still undo their acknowledgements. */
const ACKNOWLEDGED_MAX = 32;

interface Sent {
  readonly topic: string;
  readonly packetId: number;
  readonly offset: number;
}

export class RepeatableCommands {
  readonly #session: Session;
  /** Oldest first. */
  #sent: Sent[] = [];
  /** A topic that `#sent` lacks, so that a stream at QoS 0 does not search the commands of other topics. */
  #absentTopic: string | undefined;

  constructor(session: Session) {
    this.#session = session;
  }

  /** @param wasStored whether the session's state was stored just before this command, with every acknowledgement */
  add(topic: string, packetId: number, wasStored = false): void {
    const { inFlight, durable } = this.#session;
    const { offset, commandSends } = durable!.sentPositions.get(packetId) ?? {};
    if (offset === undefined || !commandSends) return;
    const recentFrom = this.#sent.length - ACKNOWLEDGED_MAX;
    if (wasStored) this.#forgetAcknowledged();
    else if (recentFrom > 2 * inFlight.size + ACKNOWLEDGED_MAX)
      this.#sent = this.#sent.filter((sent, index) => index >= recentFrom || this.#isInFlight(sent));
    if (topic === this.#absentTopic) this.#absentTopic = undefined;
    // The first `push` would reserve room for 17, and most devices have one command at a time.
    if (this.#sent.length === 0) this.#sent = [{ topic, packetId, offset }];
    else this.#sent.push({ topic, packetId, offset });
  }

  /** Whether no command can be repeated. */
  get isIdle(): boolean {
    const { isStored, sentPositions } = this.#session.durable!;
    return isStored && sentPositions.size === 0;
  }

  /** Whether a lost connection or a crash could repeat a command on this topic. */
  includes(topic: string): boolean {
    if (this.#sent.length === 0 || topic === this.#absentTopic) return false;
    if (this.#session.durable!.isStored) this.#forgetAcknowledged();
    return this.#sent.some((sent) => sent.topic === topic);
  }

  overtake(topic: string): void {
    if (this.#sent.length === 0 || topic === this.#absentTopic) return;
    for (const sent of this.#sent)
      if (sent.topic === topic && this.#isInFlight(sent))
        this.#session.durable!.recordOvertaken(sent.packetId);
    this.#sent = this.#sent.filter((sent) => sent.topic !== topic);
    this.#absentTopic = topic;
  }

  #forgetAcknowledged(): void {
    this.#sent = this.#sent.filter((sent) => this.#isInFlight(sent));
  }

  #isInFlight({ packetId, offset }: Sent): boolean {
    return this.#session.durable!.sentPositions.get(packetId)?.offset === offset;
  }
}
