// Publishes wills (section 3.1.2.5) when a connection closes without a normal DISCONNECT. A delayed will is due when
// its delay elapses or its session ends (section 3.1.3.2.2); persistence/sessions.ts schedules those.
import { anonymousPrincipal } from '../../principals.ts';
import type { MqttCounters } from '../counters.ts';
import type { Hooks } from '../hooks.ts';
import type { WillPacket } from '../packets/connect.ts';
import { MessageProperties } from '../packets/message-properties.ts';
import { PROPERTY_SCOPE } from '../packets/properties.ts';
import { isFailure, REASON, REASON_BY_ERROR } from '../reason-codes.ts';
import type { Session } from '../session/session.ts';
import type { StoredWill } from '../state-records/session-records.ts';
import { decodeWillRecord, encodeWillRecord, type WillRecords } from '../state-records/will-record.ts';
import type { Author, DirectPublishContext } from './direct-publish.ts';
import { publishDirectly } from './direct-publish.ts';

interface WillContext extends DirectPublishContext {
  readonly counters: MqttCounters;
  readonly hooks: Hooks;
}

/** Version 1 session records store no principal, so their wills are anonymous. */
export function storedWillAuthor(
  clientId: string,
  { principal = anonymousPrincipal('', '') }: StoredWill,
): Author {
  return { clientId, principal: { ...principal, clientId } };
}

export function toWillPacket({ topic, payload, qos, retain, properties: bytes }: StoredWill): WillPacket {
  const properties = new MessageProperties();
  properties.read(bytes, 0, bytes.length, PROPERTY_SCOPE.WILL);
  return { topic, payload, qos, retain, bytes, properties };
}

/** Deletes a stored will once `published` has resolved, so that a crash can duplicate the will but never lose it. */
export type ReleaseWill = (published?: Promise<void>) => void;

/** Publishes wills and tracks their writes, so that shutdown can wait for them. */
export class Wills {
  readonly #context: WillContext;
  readonly #pendingWrites = new Set<Promise<void>>();

  constructor(context: WillContext) {
    this.#context = context;
  }

  /** Publishes the wills that a crash left. Call before accepting clients, whose messages must follow their old wills. */
  async recover(records: WillRecords): Promise<void> {
    for (const [recordId, value] of records.take()) {
      try {
        const { clientId, will } = decodeWillRecord(value);
        const published = this.publish(storedWillAuthor(clientId, will), toWillPacket(will));
        this.#release(records, clientId, recordId, published);
      } catch (error) {
        this.#context.hub.log.error('mqtt-session-unreadable', { error });
      }
    }
    await this.settled();
  }

  /** Stores the will of a client without a persistent session. A failure is only logged, so the client still connects. */
  async store(records: WillRecords, clientId: string, will: StoredWill): Promise<ReleaseWill> {
    const recordId = this.#context.hub.random.uuid();
    await this.#write(records, clientId, recordId, encodeWillRecord(clientId, will));
    return (published) => this.#release(records, clientId, recordId, published);
  }

  #release(records: WillRecords, clientId: string, recordId: string, published = Promise.resolve()): void {
    const deletion = published
      .then(() => this.#write(records, clientId, recordId, null))
      .finally(() => this.#pendingWrites.delete(deletion));
    this.#pendingWrites.add(deletion);
  }

  async #write(
    records: WillRecords,
    clientId: string,
    recordId: string,
    value: Buffer | null,
  ): Promise<void> {
    const failure = await records.write(clientId, recordId, value);
    if (failure !== undefined)
      this.#context.hub.log.error('mqtt-session-not-stored', { clientId, message: failure.message });
  }

  /** Publishes the will now, unless it is delayed. `will` is undefined after a normal DISCONNECT. */
  connectionEnded(session: Session, will: WillPacket | undefined): Promise<void> | undefined {
    const { durable } = session;
    const delaySeconds = Math.min(will?.properties.willDelaySeconds ?? 0, durable?.expirySeconds ?? 0);
    if (will !== undefined && delaySeconds > 0) return undefined;
    if (durable !== undefined) durable.will = undefined;
    return will && this.publish(session, will);
  }

  /** Resolves when the will has been stored or has failed. Never rejects. */
  publish(author: Author, will: WillPacket): Promise<void> {
    const willWrite = this.tryPublish(author, will).then(() => {
      this.#pendingWrites.delete(willWrite);
    });
    this.#pendingWrites.add(willWrite);
    return willWrite;
  }

  /** Returns false if the will was not stored for a reason that may pass. Never rejects. */
  async tryPublish(author: Author, will: WillPacket): Promise<boolean> {
    const { hub, counters } = this.#context;
    const reportFailure = (details: object) => {
      counters.publishesRefused++;
      hub.log.warn('mqtt-will-refused', { clientId: author.clientId, ...details });
    };
    try {
      const { reasonCode, isRetriable } = await publishWill(this.#context, author, will);
      if (isFailure(reasonCode)) reportFailure({ reasonCode });
      return isRetriable !== true;
    } catch (error) {
      reportFailure({ error });
      return true;
    }
  }

  async settled(): Promise<void> {
    await Promise.all(this.#pendingWrites);
  }
}

interface WillOutcome {
  readonly reasonCode: number;
  readonly isRetriable?: boolean;
}

async function publishWill(context: WillContext, author: Author, will: WillPacket): Promise<WillOutcome> {
  const { topic, qos, retain } = will;
  const reasonCode = context.hooks.authorizePublish?.(
    { ...author, ...author.principal },
    { topic, qos, retain },
  );
  if (reasonCode !== undefined) return { reasonCode };
  const appendResult = await publishDirectly(context, author, will);
  if (appendResult.reasonCode !== undefined) {
    // A limit on topics does not pass by itself.
    const isLimit = appendResult.reasonCode === REASON.QUOTA_EXCEEDED;
    return isLimit ? { reasonCode: appendResult.reasonCode } : appendResult;
  }
  const { refused } = await appendResult.logWritten;
  if (refused === undefined) return { reasonCode: REASON.SUCCESS };
  return { reasonCode: REASON_BY_ERROR[refused], isRetriable: refused !== 'too-large' };
}
