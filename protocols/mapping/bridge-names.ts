// Client IDs and topics with a special meaning for bridges.
import type { Principal } from '../port/index.ts';

/** Followed by a bridge's name, it is the client ID of that bridge's local session. */
export const BRIDGE_CLIENT_ID_PREFIX = '$bridge/';

export const BRIDGE_LISTENER = 'bridge';

/** User property that lists the crossings a message has made. It breaks loops that span several connections. */
export const VIA_PROPERTY = 'polylog.via';

/** A CONNECT user property by which a hub's bridge asks another hub for {@link UNRELEASED_PROPERTY} and record times. */
export const BRIDGE_PROPERTY = 'polylog-bridge';

/** A CONNACK user property that lists the packet identifiers of the QoS 2 publishes that await PUBREL. */
export const UNRELEASED_PROPERTY = 'polylog-unreleased';

/** Whether the client ID is reserved for the local session of one of these bridges. */
export function isBridgeSession(bridges: readonly { readonly name: string }[], clientId: string): boolean {
  return (
    clientId.startsWith(BRIDGE_CLIENT_ID_PREFIX) &&
    bridges.some(({ name }) => clientId === BRIDGE_CLIENT_ID_PREFIX + name)
  );
}

/** Whether a connection is the local session of one of this hub's bridges. Other clients may have the same ID prefix. */
export function isLocalBridge({ inProcess, listener }: Principal): boolean {
  return inProcess === true && listener === BRIDGE_LISTENER;
}

/** The topic on which a Mosquitto bridge retains "1" when it connects, and "0" as its will. */
export function isBridgeStateTopic(topic: string): boolean {
  return /^\$SYS\/broker\/connection\/.+\/state$/.test(topic);
}
