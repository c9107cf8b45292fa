// Creates the MQTT.js client for one connection to a remote broker. MQTT.js is imported lazily.
import type { MqttClient } from 'mqtt';
import { readClientTlsFiles } from '../../net/tls-files.ts';
import type { BridgeOptions } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { NEVER_EXPIRES } from '../state-records/session-records.ts';

const PACKET_BYTES_MAX = 268_435_455;

/** The caller must call `connect()`. The client never reconnects, so it never resends from its own memory. */
export async function createRemoteClient(
  { hub, options }: Context,
  bridge: BridgeOptions,
): Promise<MqttClient> {
  const { connect } = await import('mqtt');
  const { protocolVersion, user, password } = bridge;
  const properties = {
    sessionExpiryInterval: NEVER_EXPIRES,
    receiveMaximum: bridge.inflightMax,
    maximumPacketSize: Math.min(options.packetBytesMax, PACKET_BYTES_MAX),
  };
  const client = connect(bridge.url, {
    manualConnect: true,
    reconnectPeriod: 0,
    resubscribe: false,
    // The default preallocates a buffer for each of the 65,536 packet IDs.
    writeCache: false,
    clean: false,
    protocolVersion,
    clientId: bridge.clientId ?? `polylog-${hub.cluster.clusterId}-${bridge.name}`,
    keepalive: bridge.keepaliveSeconds,
    ...(user !== undefined && { username: user }),
    ...(password !== undefined && { password }),
    ...(protocolVersion === 5 && { properties }),
    ...readClientTlsFiles(bridge.tls),
  });
  // MQTT.js has no option for protocol level 0x84, but it emits CONNECT before mqtt-packet encodes it.
  if (protocolVersion === 4 && bridge.bridgeFlag)
    client.once('packetsend', (packet) => Object.assign(packet, { bridgeMode: true }));
  return client;
}

/** Retain Handling 1 keeps a resumed MQTT 5 session from receiving the retained messages again. */
export async function subscribeRemotely(
  client: MqttClient,
  filters: readonly string[],
  qos: 0 | 1,
): Promise<void> {
  if (filters.length > 0) await client.subscribeAsync([...filters], { qos, nl: true, rap: true, rh: 1 });
}
