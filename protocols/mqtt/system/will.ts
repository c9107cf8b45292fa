// Publishes wills (section 3.1.2.5) when a connection closes without a normal DISCONNECT. The sessions decide when.

import { assert } from '../../../storage/base/assert.ts';
import type { Principal } from '../../port/index.ts';
import { anonymousPrincipal, isDeleted } from '../../principals.ts';
import type { MqttCounters } from '../counters.ts';
import type { Hooks } from '../hooks.ts';
import { chargePublishedWill } from '../limits/will-limits.ts';
import type { WillPacket } from '../packets/connect.ts';
import { MessageProperties } from '../packets/message-properties.ts';
import { PROPERTY_SCOPE } from '../packets/properties.ts';
import { isFailure, REASON, REASON_BY_ERROR } from '../reason-codes.ts';
import type { StoredWill } from '../state-records/session-records.ts';
import { decodeWillRecord, encodeWillRecord, type WillRecords } from '../state-records/will-record.ts';
import type { Author, DirectPublishContext } from './direct-publish.ts';
import { publishDirectly } from './direct-publish.ts';
import { WillRetries } from './will-retries.ts';

interface WillContext extends DirectPublishContext {
  readonly counters: MqttCounters;
  readonly hooks: Hooks;
}

/** Version 1 session records store no principal, so their wills are anonymous. */
function storedWillAuthor(clientId: string, { principal = anonymousPrincipal('', '') }: StoredWill): Author {
  return { clientId, principal: { ...principal, clientId } };
}

export function toStoredWill(will: WillPacket, principal: Principal): StoredWill {
  const { topic, payload, qos, retain, bytes } = will;
  const delaySeconds = Math.max(will.properties.willDelaySeconds, 0);
  return { topic, payload, qos, retain, properties: bytes, delaySeconds, principal };
}

function toWillPacket({ topic, payload, qos, retain, properties: bytes }: StoredWill): WillPacket {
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
  /** The latest will of each client ID that is being published for the first time. */
  readonly #firstAttempts = new Map<string, Promise<void>>();
  readonly #retries: WillRetries;
  #records: WillRecords | undefined;

  constructor(context: WillContext) {
    this.#context = context;
    this.#retries = new WillRetries({
      hub: context.hub,
      tryPublish: async (clientId, will) => !(await this.#append(clientId, will)).isRetriable,
      write: async (clientId, recordId, will) =>
        this.#records !== undefined &&
        (await this.#records.write(clientId, recordId, will && encodeWillRecord(clientId, will))) ===
          undefined,
    });
  }

  /** Publishes the wills that a crash left. Call before accepting clients, whose messages must follow their old wills. */
  async recover(records: WillRecords): Promise<void> {
    this.#records = records;
    for (const [recordId, value] of records.take()) {
      try {
        const { clientId, will } = decodeWillRecord(value);
        this.#release(clientId, recordId, this.publish(clientId, will));
      } catch (error) {
        this.#context.hub.log.error('mqtt-session-unreadable', { error });
      }
    }
    await this.settled();
  }

  /** Stores the will of a client without a persistent session. A failure is only logged, so the client still connects. */
  async store(clientId: string, will: StoredWill): Promise<ReleaseWill> {
    const recordId = this.#context.hub.random.uuid();
    await this.#write(clientId, recordId, encodeWillRecord(clientId, will));
    return (published) => this.#release(clientId, recordId, published);
  }

  #release(clientId: string, recordId: string, published = Promise.resolve()): void {
    const deletion = published
      .then(() => this.#write(clientId, recordId, null))
      .finally(() => this.#pendingWrites.delete(deletion));
    this.#pendingWrites.add(deletion);
  }

  async #write(clientId: string, recordId: string, value: Buffer | null): Promise<void> {
    assert(this.#records !== undefined, 'the wills of a crash are recovered before others are stored');
    const failure = await this.#records.write(clientId, recordId, value);
    if (failure !== undefined)
      this.#context.hub.log.error('mqtt-session-not-stored', { clientId, message: failure.message });
  }

  /** Resolves when the will is in the log, is refused for good or waits for a retry. Never rejects. */
  publish(clientId: string, will: StoredWill): Promise<void> {
    const attempt = this.tryPublish(clientId, will).then(async (isFinished) => {
      if (!isFinished) await this.#retries.add(clientId, will);
      this.#pendingWrites.delete(attempt);
      if (this.#firstAttempts.get(clientId) === attempt) this.#firstAttempts.delete(clientId);
    });
    this.#pendingWrites.add(attempt);
    this.#firstAttempts.set(clientId, attempt);
    return attempt;
  }

  /** Returns false if the will was not stored for a reason that may pass. Never rejects. */
  async tryPublish(clientId: string, will: StoredWill): Promise<boolean> {
    const { hub, counters } = this.#context;
    const { isRetriable, ...details } = await this.#append(clientId, will);
    if (isFailure(details.reasonCode)) {
      counters.publishesRefused++;
      hub.log.warn('mqtt-will-refused', { clientId, ...details });
    }
    return !isRetriable;
  }

  #append(clientId: string, will: StoredWill): Promise<WillOutcome> {
    return publishWill(this.#context, clientId, will).catch((error: unknown) => ({
      reasonCode: REASON.UNSPECIFIED_ERROR,
      error,
    }));
  }

  /** Whether a will of the client ID is due but not yet in the log. */
  isDue(clientId: string): boolean {
    return this.#firstAttempts.has(clientId) || this.#retries.has(clientId);
  }

  /** Publishes the client ID's due wills, which must precede its next CONNACK. Returns false if one still waits. */
  async publishDue(clientId: string): Promise<boolean> {
    await this.#firstAttempts.get(clientId);
    return this.#retries.retry(clientId, 'request');
  }

  /** Whether too many of the user's wills wait for a retry to accept another. */
  isFullFor({ name }: Principal): boolean {
    return this.#retries.isFullFor(name);
  }

  async settled(): Promise<void> {
    await Promise.all(this.#pendingWrites);
  }

  async close(): Promise<void> {
    await Promise.all([this.#retries.close(), this.settled()]);
  }
}

interface WillOutcome {
  readonly reasonCode: number;
  readonly isRetriable?: boolean;
  readonly error?: unknown;
}

async function publishWill(context: WillContext, clientId: string, stored: StoredWill): Promise<WillOutcome> {
  if (isDeleted(context.hub.users, stored.principal)) return { reasonCode: REASON.NOT_AUTHORIZED };
  const author = storedWillAuthor(clientId, stored);
  const will = toWillPacket(stored);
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
    return {
      reasonCode: appendResult.reasonCode,
      isRetriable: !isLimit && appendResult.isRetriable === true,
    };
  }
  const { refused } = await appendResult.logWritten;
  if (refused === undefined) {
    chargePublishedWill(context.hub, author.principal, will);
    return { reasonCode: REASON.SUCCESS };
  }
  return { reasonCode: REASON_BY_ERROR[refused], isRetriable: refused !== 'too-large' };
}
