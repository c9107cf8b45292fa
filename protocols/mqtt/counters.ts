// Counters of the MQTT front end. Every dropped message is counted by reason.

const PACKET_TYPES = 16;

export interface MqttCounters {
  /** Complete packets received, indexed by packet type. */
  readonly received: Float64Array;
  bytesReceived: number;
  publishesReceived: number;
  /** Payload bytes of accepted publishes. */
  publishBytesReceived: number;
  publishesRefused: number;
  /** Records from other protocols that were not retained because of a limit. */
  retainedRefused: number;
  /** PUBLISH packets sent, one per receiving client. */
  messagesDelivered: number;
  /** Packets sent other than PUBLISH, indexed by packet type. */
  readonly sent: Float64Array;
  /** QoS 0 messages for a client that reads too slowly. */
  droppedSlow: number;
  /** Larger than the client's Maximum Packet Size [MQTT-3.1.2-25]. */
  droppedTooLarge: number;
  /** Messages past their Message Expiry Interval. */
  droppedExpired: number;
  /** Records deleted by retention before a slow client or the dispatcher read them. */
  droppedRetention: number;
  /** Offsets skipped because a session exceeded its queue limit. */
  droppedQueueLimit: number;
  /** QoS 0 messages published while the client was offline. */
  droppedOffline: number;
  /** Records skipped after an internal or disk error. */
  droppedFault: number;
  sessionsExpired: number;
  /** Transport connections, whether or not CONNECT succeeded. */
  socketsOpened: number;
  connectionsAccepted: number;
  /** The total for all reasons, including those counted separately below. */
  connectionsRefused: number;
  /** The WebSocket share of the two totals above. */
  webSocketsAccepted: number;
  webSocketsRefused: number;
  connectTimeouts: number;
  addressLimitRefused: number;
  connectRateRefused: number;
  packetsTooLarge: number;
  /** Topic names and filters over the length, level or wildcard limit. */
  topicsRefused: number;
  /** Filters rejected in SUBACK. */
  subscriptionsRefused: number;
  userPropertiesRefused: number;
  /** Times a client was throttled by the publish rate limit. */
  publishRateWaits: number;
  /** Operations denied by a hook. */
  hookRefusals: number;
}

export function newCounters(): MqttCounters {
  return {
    received: new Float64Array(PACKET_TYPES),
    bytesReceived: 0,
    publishesReceived: 0,
    publishBytesReceived: 0,
    publishesRefused: 0,
    retainedRefused: 0,
    messagesDelivered: 0,
    sent: new Float64Array(PACKET_TYPES),
    droppedSlow: 0,
    droppedTooLarge: 0,
    droppedExpired: 0,
    droppedRetention: 0,
    droppedQueueLimit: 0,
    droppedOffline: 0,
    droppedFault: 0,
    sessionsExpired: 0,
    socketsOpened: 0,
    connectionsAccepted: 0,
    connectionsRefused: 0,
    webSocketsAccepted: 0,
    webSocketsRefused: 0,
    connectTimeouts: 0,
    addressLimitRefused: 0,
    connectRateRefused: 0,
    packetsTooLarge: 0,
    topicsRefused: 0,
    subscriptionsRefused: 0,
    userPropertiesRefused: 0,
    publishRateWaits: 0,
    hookRefusals: 0,
  };
}

export function countConnection(
  counters: MqttCounters,
  outcome: 'accepted' | 'refused',
  isWebSocket: boolean,
): void {
  if (outcome === 'accepted') {
    counters.connectionsAccepted++;
    if (isWebSocket) counters.webSocketsAccepted++;
  } else {
    counters.connectionsRefused++;
    if (isWebSocket) counters.webSocketsRefused++;
  }
}

export function packetsReceived({ received }: MqttCounters): number {
  return received.reduce((sum, count) => sum + count, 0);
}

export function packetsSent({ messagesDelivered, sent }: MqttCounters): number {
  return sent.reduce((sum, count) => sum + count, messagesDelivered);
}

export function droppedByReason(counters: MqttCounters): Readonly<Record<string, number>> {
  return {
    slow: counters.droppedSlow,
    too_large: counters.droppedTooLarge,
    expired: counters.droppedExpired,
    retention: counters.droppedRetention,
    queue_limit: counters.droppedQueueLimit,
    offline: counters.droppedOffline,
    fault: counters.droppedFault,
  };
}

export function messagesDropped(counters: MqttCounters): number {
  return Object.values(droppedByReason(counters)).reduce((sum, count) => sum + count, 0);
}
