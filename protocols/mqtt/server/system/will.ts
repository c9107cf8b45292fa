// Publishes wills (section 3.1.2.5) when a connection closes without a normal DISCONNECT. The sessions decide when.

import { Slabs } from '../../../../storage/base/slabs.ts';
import { anonymousPrincipal, extendPrincipal, isDeleted } from '../../../access/principals.ts';
import type { Principal } from '../../../port/index.ts';
import { isRetriableAppend } from '../../../writes/error-classes.ts';
import type { MqttCounters } from '../../counters.ts';
import type { Hooks } from '../../hooks.ts';
import { isFailure, REASON, REASON_BY_ERROR } from '../../reason-codes.ts';
import type { StoredWill } from '../../sessions/state-records/session-records.ts';
import { chargePublishedWill } from '../../wire/limits/will-limits.ts';
import type { WillPacket } from '../../wire/packets/connect.ts';
import { MessageProperties } from '../../wire/packets/message-properties.ts';
import { PROPERTY_SCOPE } from '../../wire/packets/properties.ts';
import type { Author, DirectPublishContext } from './direct-publish.ts';
import { publishDirectly } from './direct-publish.ts';

export interface WillContext extends DirectPublishContext {
  readonly counters: MqttCounters;
  readonly hooks: Hooks;
}

/** Version 1 session records store no principal, so their wills are anonymous. */
function storedWillAuthor(clientId: string, { principal = anonymousPrincipal('', '') }: StoredWill): Author {
  return { clientId, principal: extendPrincipal(principal, { clientId }) };
}

const willSlabs = new Slabs();

export function toStoredWill(will: WillPacket, principal: Principal): StoredWill {
  const { topic, payload, qos, retain, bytes } = will;
  const delaySeconds = Math.max(will.properties.willDelaySeconds, 0);
  return {
    topic,
    payload: willSlabs.keep(payload),
    qos,
    retain,
    properties: willSlabs.keep(bytes),
    delaySeconds,
    principal,
  };
}

function toWillPacket({ topic, payload, qos, retain, properties: bytes }: StoredWill): WillPacket {
  const properties = new MessageProperties();
  properties.read(bytes, 0, bytes.length, PROPERTY_SCOPE.WILL);
  return { topic, payload, qos, retain, bytes, properties };
}

/** Returns false if the will was not stored for a reason that may pass. Never rejects. */
export async function tryPublishWill(
  context: WillContext,
  clientId: string,
  will: StoredWill,
): Promise<boolean> {
  const { isRetriable, ...details } = await appendWill(context, clientId, will);
  if (isFailure(details.reasonCode)) {
    context.counters.publishesRefused++;
    context.hub.log.warn('mqtt-will-refused', { clientId, ...details });
  }
  return !isRetriable;
}

/** Like {@link tryPublishWill}, but neither counts nor logs a failure. */
export function appendWill(context: WillContext, clientId: string, will: StoredWill): Promise<WillOutcome> {
  return publishWill(context, clientId, will).catch((error) => ({
    reasonCode: REASON.UNSPECIFIED_ERROR,
    error,
  }));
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
  const appendResult = await publishDirectly(context, { ...author, isWill: true }, will);
  if (appendResult.reasonCode !== undefined) {
    // The stored will is the only copy until then.
    if (await appendResult.kept) chargePublishedWill(context.hub, author.principal, will);
    return { reasonCode: appendResult.reasonCode, isRetriable: appendResult.isRetriable === true };
  }
  const { refused } = await appendResult.logWritten;
  if (refused === undefined) {
    chargePublishedWill(context.hub, author.principal, will);
    return { reasonCode: REASON.SUCCESS };
  }
  return { reasonCode: REASON_BY_ERROR[refused], isRetriable: isRetriableAppend(refused) };
}
