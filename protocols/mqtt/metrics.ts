// Reports the MQTT counters and gauges.
import type { MetricSink } from '../port/index.ts';
import type { Context } from './client.ts';
import { droppedByReason, type MqttCounters } from './counters.ts';
import { PACKET_TYPE } from './wire/packets/framing.ts';

const TYPES = Object.entries(PACKET_TYPE).map(([name, type]) => ({ name: name.toLowerCase(), type }));

export function collectCounters(counters: MqttCounters, sink: MetricSink): void {
  const protocol = 'mqtt';
  const { connectionsAccepted, connectionsRefused, webSocketsAccepted, webSocketsRefused } = counters;
  const addConnectionCounts = (transport: string, accepted: number, refused: number): void => {
    sink.add('connections_total', accepted, { protocol: transport, result: 'accepted' });
    sink.add('connections_total', refused, { protocol: transport, result: 'refused' });
  };
  addConnectionCounts(
    'mqtt',
    connectionsAccepted - webSocketsAccepted,
    connectionsRefused - webSocketsRefused,
  );
  addConnectionCounts('mqtt-ws', webSocketsAccepted, webSocketsRefused);
  sink.add('records_appended_total', counters.publishesStored, { source: protocol });
  sink.add('bytes_appended_total', counters.publishBytesReceived, { source: protocol });
  sink.add('mqtt_timestamps_replaced_total', counters.timestampsReplaced);
  sink.add('mqtt_discarded_publishes_total', counters.discardedAtQos0, { qos: '0' });
  sink.add('mqtt_discarded_publishes_total', counters.discardedUnacknowledged, { qos: '1_or_2' });
  sink.add('mqtt_truncated_uploads_total', counters.uploadsTruncated);
  sink.add('mqtt_waiting_publishes', counters.publishesWaiting);
  sink.add('records_delivered_total', counters.messagesDelivered, { sink: protocol });
  for (const [reason, count] of Object.entries(droppedByReason(counters)))
    sink.add('dropped_total', count, { reason });
  sink.add('mqtt_properties_omitted_total', counters.propertiesOmitted);
  for (const { name, type } of TYPES) {
    const sent = counters.sent[type]! + (type === PACKET_TYPE.PUBLISH ? counters.messagesDelivered : 0);
    sink.add('mqtt_packets_total', counters.received[type]!, { type: name, direction: 'in' });
    sink.add('mqtt_packets_total', sent, { type: name, direction: 'out' });
  }
  for (const [reason, count] of Object.entries(refusedByReason(counters)))
    sink.add('mqtt_refused_total', count, { reason });
}

export function collectGauges(
  {
    arrivals,
    clients,
    sessions,
    retained,
    tree,
    budgets,
    devices,
    silence,
    outcomes,
    lastValues,
    order,
    deviceClocks,
    slowPackets,
  }: Context,
  sink: MetricSink,
): void {
  sink.add('mqtt_sessions', clients.size, { state: 'connected' });
  sink.add('mqtt_sessions', sessions.offlineCount, { state: 'offline' });
  sink.add('mqtt_waiting_connects', arrivals.waitingCount);
  sink.add('mqtt_waiting_packets', slowPackets.waitingCount);
  sink.add('mqtt_waiting_session_writes', sessions.waitingWriteCount ?? 0);
  sink.add('mqtt_order_stalls_total', order.stallCount);
  sink.add('mqtt_wrong_clocks', deviceClocks.wrong().length);
  sink.add('mqtt_subscriptions', tree.size);
  sink.add('mqtt_deferred_subscriptions', tree.deferredCount);
  const memory = {
    input: budgets.input.usedBytes,
    output: budgets.output.usedBytes,
    retained: retained.heldBytes,
    sessions: sessions.limits.stored.bytes.total,
    subscriptions: tree.heldBytes,
  };
  for (const [use, bytes] of Object.entries(memory)) sink.add('mqtt_memory_bytes', bytes, { use });
  devices.collect(sink);
  outcomes.collect(sink);
  lastValues.collect(sink);
  sink.add('mqtt_retained_messages', retained.count);
  sink.add('mqtt_retained_bytes', retained.byteLength);
  if (sink.ignoresGauges) return;
  silence.collect(sink);
  let inflight = 0;
  for (const { session } of clients.values()) inflight += session?.inflightCount ?? 0;
  sink.add('mqtt_inflight', inflight);
}

function refusedByReason(counters: MqttCounters): Readonly<Record<string, number>> {
  return {
    publish: counters.publishesRefused,
    retained: counters.retainedRefused,
    no_connect: counters.connectTimeouts,
    address_limit: counters.addressLimitRefused,
    user_connections: counters.userConnectionsRefused,
    connect_rate: counters.connectRateRefused,
    memory: counters.memoryEvictions,
    packet_size: counters.packetsTooLarge,
    topic: counters.topicsRefused,
    subscription: counters.subscriptionsRefused,
    user_properties: counters.userPropertiesRefused,
    policy: counters.hookRefusals,
  };
}
