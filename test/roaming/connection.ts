// One MQTT 5 connection of a roaming client, and the times of its events. A time is NEVER until the event occurs.
import mqttPacket, { type Packet } from 'mqtt-packet';
import type { Environment, Transport } from './environment.ts';

export const NEVER = Number.POSITIVE_INFINITY;
const MQTT_5 = { protocolVersion: 5 };

export class ClientConnection {
  readonly name: string;
  readonly nodeId: number;
  readonly openedAtMs: number;
  acceptedAtMs = NEVER;
  /** When the client closed the connection or began to replace it. */
  leftAtMs = NEVER;
  closedAtMs = NEVER;
  hasSentDisconnect = false;
  /** The reason code of the server's DISCONNECT. */
  reasonCode: number | undefined;
  onPacket: (packet: Packet) => void = () => {};
  readonly closed: Promise<void>;
  readonly #environment: Environment;
  #transport: Transport | undefined;

  constructor(environment: Environment, name: string, nodeId: number) {
    this.#environment = environment;
    this.name = name;
    this.nodeId = nodeId;
    this.openedAtMs = environment.nowMs();
    const parser = mqttPacket.parser(MQTT_5);
    parser.on('packet', (packet) => this.#receive(packet));
    parser.on('error', environment.fail);
    this.closed = new Promise((resolve) => {
      this.#transport = environment.open(nodeId, {
        onData: (bytes) => void parser.parse(bytes),
        onClose: () => {
          this.#trace('is closed');
          this.closedAtMs = environment.nowMs();
          this.#transport = undefined;
          resolve();
        },
      });
    });
  }

  send(packet: Packet): void {
    if (this.#transport === undefined) return;
    this.#trace(`sends ${describe(packet)}`);
    this.hasSentDisconnect ||= packet.cmd === 'disconnect';
    this.#transport.write(mqttPacket.generate(packet, MQTT_5));
  }

  end(): void {
    if (this.#transport === undefined) return;
    this.#trace('ends');
    this.#transport.end();
    this.#transport = undefined;
  }

  #receive(packet: Packet): void {
    this.#trace(`receives ${describe(packet)}`);
    if (packet.cmd === 'disconnect') this.reasonCode = packet.reasonCode;
    try {
      this.onPacket(packet);
    } catch (error) {
      this.#environment.fail(error);
    }
  }

  #trace(event: string): void {
    this.#environment.trace(`${this.name} at node ${this.nodeId} ${event}`);
  }
}

function describe(packet: Packet): string {
  const head = packet.messageId ? `${packet.cmd} #${packet.messageId}` : packet.cmd;
  if (packet.cmd === 'publish') return `${head} ${packet.topic} "${packet.payload}"`;
  return 'reasonCode' in packet && packet.reasonCode ? `${head} 0x${packet.reasonCode.toString(16)}` : head;
}
