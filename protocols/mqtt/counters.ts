// Counters of the MQTT front end. Every dropped message is counted by reason.

const PACKET_TYPES = 16;

export type MqttCounters = ReturnType<typeof newCounters>;

export function newCounters() {
  return {
    /** Complete packets received, indexed by packet type. */
    received: new Float64Array(PACKET_TYPES),
    bytesReceived: 0,
    publishesReceived: 0,
    /** The publishes among `publishesReceived` whose write has succeeded. */
    publishesStored: 0,
    /** Payload bytes of accepted publishes. */
    publishBytesReceived: 0,
    publishesRefused: 0,
    /** Publishes that had been received, but not handled, when their connection ended. */
    discardedAtQos0: 0,
    discardedUnacknowledged: 0,
    /** Connections that were reset during a QoS 0 upload, while the hub was not reading them. */
    uploadsTruncated: 0,
    /** A gauge of the publishes that wait for the end of a fault. */
    publishesWaiting: 0,
    /** Records from other protocols that were not retained because of a limit. */
    retainedRefused: 0,
    /** PUBLISH packets sent, one per receiving client. */
    messagesDelivered: 0,
    /** Payload bytes of those packets. */
    publishBytesSent: 0,
    /** Packets sent other than PUBLISH, indexed by packet type. */
    sent: new Float64Array(PACKET_TYPES),
    /** Headers that a delivery left out, because the client might have closed its connection over them. */
    propertiesOmitted: 0,
    /** QoS 0 messages dropped because the client read too slowly. */
    droppedSlow: 0,
    /** Messages larger than the client's Maximum Packet Size [MQTT-3.1.2-25]. */
    droppedTooLarge: 0,
    /** Messages that the client acknowledged with an error code. Excludes jobs, which their queue retries. */
    droppedRefused: 0,
    /** Messages past their Message Expiry Interval. */
    droppedExpired: 0,
    /** Records deleted by retention before a slow client or the dispatcher read them. */
    droppedRetention: 0,
    unknownLosses: 0,
    /** Messages skipped because a session exceeded its queue limit. */
    droppedQueueLimit: 0,
    /** QoS 0 messages published while the client was offline. */
    droppedOffline: 0,
    /** Records skipped after an internal or disk error. */
    droppedFault: 0,
    /** Messages that were queued or unacknowledged when their session ended. */
    droppedSessionEnded: 0,
    droppedCancelled: 0,
    droppedUnsubscribed: 0,
    sessionsExpired: 0,
    /** Transport connections, whether or not CONNECT succeeded. */
    socketsOpened: 0,
    connectionsAccepted: 0,
    /** Connections rejected for any reason, including reasons that also have their own counter. */
    connectionsRefused: 0,
    /** The WebSocket connections among `connectionsAccepted` and `connectionsRefused`. */
    webSocketsAccepted: 0,
    webSocketsRefused: 0,
    connectTimeouts: 0,
    addressLimitRefused: 0,
    connectRateRefused: 0,
    /** Connections over a user's cap or share. */
    userConnectionsRefused: 0,
    /** Connections closed to free the memory for input or output. */
    memoryEvictions: 0,
    packetsTooLarge: 0,
    /** Topic names and filters over the length, level or wildcard limit. */
    topicsRefused: 0,
    /** Filters rejected in SUBACK. */
    subscriptionsRefused: 0,
    userPropertiesRefused: 0,
    timestampsReplaced: 0,
    /** Times a client was throttled by the publish rate limit. */
    publishRateWaits: 0,
    /** Operations denied by a hook. */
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
    refused: counters.droppedRefused,
    expired: counters.droppedExpired,
    retention: counters.droppedRetention,
    queue_limit: counters.droppedQueueLimit,
    offline: counters.droppedOffline,
    fault: counters.droppedFault,
    session_ended: counters.droppedSessionEnded,
    cancelled: counters.droppedCancelled,
    unsubscribed: counters.droppedUnsubscribed,
  };
}

export function messagesDropped(counters: MqttCounters): number {
  return Object.values(droppedByReason(counters)).reduce((sum, count) => sum + count, 0);
}
