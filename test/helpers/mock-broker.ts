// An MQTT broker without routing, whose reactions a test supplies. It imitates the limits of hosted brokers.
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { createServer as createTlsServer, type TlsOptions } from 'node:tls';
import mqttPacket, {
  type IConnackPacket,
  type IConnectPacket,
  type IPublishPacket,
  type Packet,
} from 'mqtt-packet';

export interface MockConnection {
  readonly socket: Socket;
  send(packet: Packet): void;
}

export interface MockBehaviour {
  readonly tls?: TlsOptions;
  connack?(packet: IConnectPacket): Partial<IConnackPacket>;
  /** Returns the reason code of PUBACK or PUBREC, or what to do instead. */
  publish?(packet: IPublishPacket, connection: MockConnection): number | 'close' | 'ignore';
  /** Returns false to withhold PUBCOMP. */
  release?(packetId: number, connection: MockConnection): boolean;
  /** Returns the reason codes of SUBACK. */
  subscribe?(filters: string[], connection: MockConnection, qos: number): number[] | 'close';
}

export async function startMockBroker(behaviour: MockBehaviour) {
  const connects: IConnectPacket[] = [];
  const accepted: IPublishPacket[] = [];
  const connections: MockConnection[] = [];
  const serve = (socket: Socket) => {
    let protocolVersion = 5;
    const send = (packet: Packet) => void socket.write(mqttPacket.generate(packet, { protocolVersion }));
    const connection = { socket, send };
    connections.push(connection);
    const answerPublish = (packet: IPublishPacket) => {
      const result = behaviour.publish?.(packet, connection) ?? 0;
      if (result === 0) accepted.push(packet);
      if (result === 'close') socket.end();
      else if (result !== 'ignore' && packet.messageId !== undefined) {
        // Written by hand, because mqtt-packet refuses some reason codes that brokers use.
        const body = [
          packet.messageId >> 8,
          packet.messageId & 0xff,
          ...(protocolVersion === 5 ? [result] : []),
        ];
        socket.write(Buffer.of(packet.qos === 2 ? 0x50 : 0x40, body.length, ...body));
      }
    };
    const parser = mqttPacket.parser().on('packet', (packet) => {
      if (!socket.writable) return;
      if (packet.cmd === 'connect') {
        protocolVersion = packet.protocolVersion ?? 4;
        const sessionPresent = !packet.clean && connects.some(({ clientId }) => clientId === packet.clientId);
        connects.push(packet);
        send({
          cmd: 'connack',
          reasonCode: 0,
          returnCode: 0,
          sessionPresent,
          ...behaviour.connack?.(packet),
        });
      } else if (packet.cmd === 'subscribe') {
        const filters = packet.subscriptions.map(({ topic }) => topic);
        const granted =
          behaviour.subscribe?.(filters, connection, packet.subscriptions[0]!.qos) ?? filters.map(() => 1);
        if (granted === 'close') socket.end();
        else send({ cmd: 'suback', messageId: packet.messageId!, granted });
      } else if (packet.cmd === 'publish') answerPublish(packet);
      else if (packet.cmd === 'pubrec') send({ cmd: 'pubrel', messageId: packet.messageId! });
      else if (packet.cmd === 'pubrel' && behaviour.release?.(packet.messageId!, connection) !== false)
        send({ cmd: 'pubcomp', messageId: packet.messageId!, reasonCode: 0 });
      else if (packet.cmd === 'pingreq') send({ cmd: 'pingresp' });
    });
    socket
      .setNoDelay()
      .on('data', (chunk: Buffer) => parser.parse(chunk))
      .on('error', () => undefined);
  };
  const server = behaviour.tls ? createTlsServer(behaviour.tls, serve) : createServer(serve);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    port: (server.address() as AddressInfo).port,
    connects,
    connections,
    accepted,
    payloads: () => accepted.map(({ payload }) => String(payload)),
    close() {
      server.close();
      for (const { socket } of connections) socket.destroy();
    },
  };
}
