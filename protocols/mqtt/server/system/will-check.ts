// Validates a will at CONNECT. A will that is refused only when it is due would leave the device's loss unannounced.

import { ownerOf } from '../../../access/owners.ts';
import { isBridgeStateTopic } from '../../../mapping/bridge-names.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import { chargeStored } from '../../../writes/quota.ts';
import { MqttError } from '../../errors.ts';
import type { Routes } from '../../sessions/publish/routes.ts';
import type { WillPacket } from '../../wire/packets/connect.ts';
import { createTopic } from './publish-checks.ts';
import { checkSchema, refuseBySchema } from './schema-check.ts';

/**
 * Accepts the will if the registry is unavailable or its topic cannot be created, so that neither locks devices out. The
 * check is repeated when the will is published.
 * @returns a promise that rejects with MqttError if the will is invalid, or undefined if its topic is not validated
 */
export function checkWill(
  { hub, routes }: { readonly hub: Hub; readonly routes: Routes },
  author: { readonly principal: Principal; readonly clientId: string },
  will: WillPacket,
): Promise<void> | undefined {
  // A Mosquitto bridge sets this will by default, and its payload is not the user's choice.
  if (isBridgeStateTopic(will.topic)) return undefined;
  const route = routes.resolve(will.topic).target;
  const owner = ownerOf(hub.access, author.principal);
  const isMissing = route.partition(owner) === undefined;
  const isValidated = isMissing
    ? hub.topics.validatesNewTopic(route.kafkaTopic)
    : route.validatedTopic !== undefined;
  if (!isValidated || route.rejectionCode !== 0) return undefined;
  const receivedAtMs = hub.clock.now();
  const attempt = (): Promise<void> | undefined => {
    route.partition(owner);
    // A binding for a device's readings must not lock it out for the will on its status topic.
    const bindings = route.validatedTopic?.config.validation?.bindings;
    if (bindings !== undefined && bindings.select(route) === undefined) return undefined;
    const verdict = route.validatedTopic && checkSchema(hub, route, will, receivedAtMs);
    if (verdict instanceof Promise) return verdict.then(attempt);
    if (verdict?.refused !== 'invalid') return undefined;
    const { reasonCode, message, kept } = refuseBySchema(hub, route, author, will, verdict);
    // CONNECT has been charged the will's bytes, but no message.
    if (kept !== undefined) chargeStored(hub.quotas, author, 0, 1);
    throw new MqttError(
      'will-schema',
      reasonCode,
      `The will of client ${JSON.stringify(author.clientId)} is invalid. ${message}`,
    );
  };
  return Promise.resolve(isMissing ? createTopic(hub, author.principal, route) : undefined).then(attempt);
}
