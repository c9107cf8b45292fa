// A device of the command model. It records every command that reaches its sockets, even on a link that has died.
import type { IConnectPacket, IPublishPacket, ISubscription, Packet } from 'mqtt-packet';
import { matchesFilter } from '../../protocols/mapping/topic-filter.ts';
import { connectPacket } from '../helpers/mqtt-operations.ts';
import { type RawMqtt, rawMqtt } from '../helpers/raw-mqtt.ts';

export interface Command {
  readonly id: string;
  readonly topic: string;
  readonly qos: number;
  readonly retain: boolean;
  readonly expires: boolean;
  /** The QoS of each arrival, and the number of crashes before it. */
  readonly arrivals: { readonly qos: number; readonly crashCount: number }[];
  isAcknowledged: boolean;
  /** It was acknowledged before an orderly reconnection. */
  isFinal: boolean;
  /** The device's connections since it was sent, including the latest one before. */
  connectionCount: number;
  /** The events since it was sent that can explain a drop or a loss. */
  readonly causes: Set<'cancel' | 'removal' | 'crash' | 'cut' | 'unmatched' | 'replacement'>;
}

export interface Link {
  readonly client: RawMqtt;
  readonly isClean: boolean;
  readonly acknowledged: Command[];
  readonly filters: string[];
  /** The commands that were published before it was opened. */
  readonly earlierIds: ReadonlySet<string>;
  /** Nothing that arrives is answered. */
  isSilent: boolean;
}

export class ModelledDevice {
  readonly name: string;
  /** In the order of sending. */
  readonly commands = new Map<string, Command>();
  readonly violations: string[] = [];
  link: Link | undefined;
  /** The links that were lost between the SUBSCRIBEs of a persistent session. */
  cutCount = 0;
  crashCount = 0;
  /** The acknowledgements of the previous link, if it ended with DISCONNECT. */
  #confirmable: readonly Command[] = [];
  /** The highest QoS of the session's subscriptions. */
  #qosMax = 0;
  readonly #links: Link[] = [];

  constructor(name: string) {
    this.name = name;
  }

  note(cause: Parameters<Command['causes']['add']>[0], onTopic?: string): void {
    for (const { causes, topic } of this.commands.values())
      if (topic === (onTopic ?? topic)) causes.add(cause);
    if (cause !== 'crash') return;
    this.crashCount++;
    this.#confirmable = [];
  }

  /** Only a connection that has subscribed, but not to the command's topic, can explain `unsubscribed`. */
  noteIfUnmatched({ topic, causes }: Command): void {
    const filters = this.#links.at(-1)?.filters ?? [];
    if (filters.length > 0 && !filters.some((filter) => matchesFilter(filter, topic)))
      causes.add('unmatched');
  }

  /** Takes over any open link. Rejects if the hub refuses the connection. */
  async connect(port: number, version: 3 | 4 | 5, fields: Partial<IConnectPacket>): Promise<void> {
    this.silence();
    // A takeover can reset the old socket, which discards its unread input.
    if (this.link !== undefined) this.note('cut');
    const client = await rawMqtt(port, version);
    const earlierIds = new Set(this.commands.keys());
    const link = {
      client,
      isClean: fields.clean === true,
      acknowledged: [],
      filters: [],
      earlierIds,
      isSilent: false,
    };
    const login = { clientId: this.name, username: this.name, password: Buffer.from('secret') };
    this.link = link;
    this.#links.push(link);
    for (const command of this.commands.values()) command.connectionCount++;
    client.send(connectPacket(version, { ...login, ...fields }));
    const { returnCode, reasonCode, sessionPresent } = await client.expect('connack');
    if (returnCode || reasonCode) throw new Error(`CONNACK has the code ${returnCode ?? reasonCode}`);
    if (sessionPresent && link.isClean) this.violations.push('a clean start found a session');
    // MQTT 3.1 does not say whether a session is present.
    if (link.isClean) this.#qosMax = 0;
    for (const command of this.#confirmable) command.isFinal = true;
    this.#confirmable = [];
    void this.#read(link);
  }

  async subscribe(...subscriptions: ISubscription[]): Promise<void> {
    const { client, filters } = this.link!;
    filters.push(...subscriptions.map(({ topic }) => topic));
    for (const command of this.commands.values()) this.noteIfUnmatched(command);
    const messageId = client.nextPacketId();
    this.#qosMax = Math.max(this.#qosMax, ...subscriptions.map(({ qos }) => qos));
    client.send({ cmd: 'subscribe', messageId, subscriptions });
    await client.until(
      () =>
        client.ended || client.received.some((each) => each.cmd === 'suback' && each.messageId === messageId),
    );
    if (client.ended) throw new Error('The connection ended before its SUBACK');
  }

  get isActive(): boolean {
    return this.link?.isSilent === false && !this.link.client.ended;
  }

  silence(): void {
    if (this.link !== undefined) this.link.isSilent = true;
  }

  cut(): void {
    this.silence();
    this.note('cut');
    this.link?.client.socket.destroy();
    this.link = undefined;
  }

  /** PINGRESP shows that the hub has not closed the connection before the acknowledgements. */
  async leave(): Promise<void> {
    const link = this.link!;
    const { client } = link;
    link.isSilent = true;
    client.send({ cmd: 'pingreq' });
    const isAnswered = () => client.received.some(({ cmd }) => cmd === 'pingresp');
    await client.until(() => client.ended || isAnswered());
    if (isAnswered()) this.#confirmable = link.acknowledged;
    if (!client.ended) client.send({ cmd: 'disconnect' });
    await client.until(() => client.ended);
    this.link = undefined;
  }

  close(): void {
    for (const { client } of this.#links) client.socket.destroy();
  }

  async #read(link: Link): Promise<void> {
    const answer = (packet: Packet) => link.isSilent || link.client.send(packet);
    for (;;) {
      const packet = await link.client.next().catch(() => undefined);
      if (packet === undefined) return;
      if (packet.cmd === 'pubrel') answer({ cmd: 'pubcomp', messageId: packet.messageId! });
      if (packet.cmd !== 'publish') continue;
      const command = this.#noteArrival(packet, link);
      if (packet.qos === 0 || link.isSilent) continue;
      answer({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId: packet.messageId! });
      if (command === undefined) continue;
      command.isAcknowledged = true;
      link.acknowledged.push(command);
    }
  }

  #noteArrival({ payload, qos, topic, retain, dup }: IPublishPacket, link: Link): Command | undefined {
    const command = this.commands.get(`${payload}`);
    const fail = (problem: string) => this.violations.push(`${payload} ${problem}`);
    // A retained message outlasts the removal of a device.
    if (command?.topic !== topic) return retain ? undefined : void fail('is for another device');
    const { arrivals } = command;
    const all = [...this.commands.values()];
    const later = all.slice(all.indexOf(command) + 1).filter((each) => each.topic === topic);
    if (command.retain) {
      if (!dup && link.isClean && later.some(({ id, expires }) => !expires && link.earlierIds.has(id)))
        fail('arrived although it had been replaced');
      arrivals.push({ qos, crashCount: this.crashCount });
      return command;
    }
    if (command.isFinal) fail('returned after an orderly reconnection');
    if (qos > this.#qosMax && link === this.link && link.isClean) fail(`was raised to QoS ${qos}`);
    // A crash can repeat a command that was published at QoS 0, behind an older one that it repeats.
    const isFinal = ({ qos: publishedQos, arrivals }: Command) =>
      arrivals.some((each) => each.qos === 0 && (publishedQos > 0 || each.crashCount === this.crashCount));
    const isBehindRepeat = all
      .slice(0, all.indexOf(command))
      .some((each) => each.topic === topic && each.arrivals.at(-1)?.crashCount === this.crashCount);
    if (isFinal(command) || (arrivals.some((each) => each.qos === 0) && !isBehindRepeat))
      fail('was repeated after QoS 0');
    // A crash can lose the record of a send at QoS 1.
    if (qos === 0 && arrivals.some(({ crashCount }) => crashCount === this.crashCount))
      fail('was repeated at QoS 0');
    const unrepeatable = later.find(isFinal);
    if (!dup && unrepeatable !== undefined) fail(`was repeated after ${unrepeatable.id}`);
    const overtaker = later.find((each) => each.arrivals.length > 0);
    if (arrivals.length === 0 && overtaker !== undefined) fail(`followed ${overtaker.id}`);
    arrivals.push({ qos, crashCount: this.crashCount });
    return command;
  }
}
