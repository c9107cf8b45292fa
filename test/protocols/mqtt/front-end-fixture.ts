// Runs the MQTT front end on an ephemeral port over an in-memory hub, with packet-level clients.

import type { IConnectPacket } from 'mqtt-packet';
import { onTestFinished } from 'vitest';
import type { MappingSettings } from '../../../protocols/mapping/mappings.ts';
import type { MqttFrontEnd } from '../../../protocols/mqtt/front-end.ts';
import { createMqttFrontEnd } from '../../../protocols/mqtt/front-end.ts';
import type { Hooks } from '../../../protocols/mqtt/hooks.ts';
import type { MqttOptions } from '../../../protocols/mqtt/options.ts';
import type { ListenerOptions } from '../../../protocols/port/index.ts';
import { FakeHub } from '../../helpers/fake-mqtt-hub.ts';
import { testSocketSource } from '../../helpers/io-threads.ts';
import { type Connected, connect } from '../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../helpers/raw-mqtt.ts';
import { rawMqtt } from '../../helpers/raw-mqtt.ts';

export type ServingOptions = Partial<MqttOptions & MappingSettings & { mappings: MappingSettings['rules'] }>;

/** Applies the options that belong to the hub's mapping, as the broker does before it configures a front end. */
function configureMapping({ mapping }: FakeHub, options: ServingOptions): void {
  const {
    mappings: rules = [],
    copiedHeaders = 'ignore',
    portableMessages = true,
    topicLevelsMax = 128,
  } = options;
  mapping.mappings.configure({ rules, copiedHeaders, portableMessages, topicLevelsMax });
}

export interface Serving {
  /** Reloads the mapping and the front end. */
  reconfigure(options: ServingOptions): void;
  readonly hub: FakeHub;
  readonly frontEnd: MqttFrontEnd;
  readonly port: number;
  /** Opens a connection without sending CONNECT. */
  raw(version: 3 | 4 | 5, port?: number): Promise<RawMqtt>;
  /** Connects and waits for CONNACK. */
  client(version: 3 | 4 | 5, options?: Partial<IConnectPacket>, port?: number): Promise<Connected>;
  /** Asserts that a new client can connect and ping. */
  expectAlive(): Promise<void>;
}

export async function serve(
  options: ServingOptions = {},
  connectionsMax = 1000,
  listener: Partial<ListenerOptions> = {},
  hooks: Hooks = {},
): Promise<Serving> {
  const hub = new FakeHub();
  configureMapping(hub, options);
  const frontEnd = createMqttFrontEnd(
    hub,
    { closeTimeoutMs: 1000, ...options },
    hooks,
    testSocketSource(hub),
  );
  const { port } = await frontEnd.listen({
    name: 'mqtt',
    host: '127.0.0.1',
    port: 0,
    connectionsMax,
    ...listener,
  });
  onTestFinished(() => frontEnd.close());
  const raw = (version: 3 | 4 | 5, targetPort = port) => rawMqtt(targetPort, version);
  const client = (version: 3 | 4 | 5, fields: Partial<IConnectPacket> = {}, targetPort = port) =>
    connect(targetPort, fields, version);
  const expectAlive = async () => {
    const newcomer = await client(4);
    newcomer.send({ cmd: 'pingreq' });
    await newcomer.expect('pingresp');
    newcomer.send({ cmd: 'disconnect' });
    await newcomer.end();
  };
  const reconfigure = (next: ServingOptions) => {
    configureMapping(hub, next);
    frontEnd.reconfigure(next);
  };
  return { hub, frontEnd, reconfigure, port, raw, client, expectAlive };
}
