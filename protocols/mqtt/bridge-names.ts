// Client IDs and topics with a special meaning for bridges.

/** Followed by a bridge's name, it is the client ID of that bridge's local session. */
export const BRIDGE_CLIENT_ID_PREFIX = '$bridge/';

export function isBridgeClientId(clientId: string): boolean {
  return clientId.startsWith(BRIDGE_CLIENT_ID_PREFIX);
}

/** The topic on which a Mosquitto bridge retains "1" when it connects, and "0" as its will. */
export function isBridgeStateTopic(topic: string): boolean {
  return /^\$SYS\/broker\/connection\/.+\/state$/.test(topic);
}
