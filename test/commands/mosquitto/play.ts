// Plays a script against one broker with a new device, and records what the device receives.
import type { IPublishPacket } from 'mqtt-packet';
import { matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import type { Broker, Login } from './brokers.ts';
import { Client, type Outgoing } from './clients.ts';
import {
  type Message,
  messagesOf,
  type Qos,
  type Script,
  type Step,
  type Subscription,
  type Wake,
} from './script.ts';

export interface Arrival {
  readonly message: Message;
  readonly qos: Qos;
  readonly retain: boolean;
}

/** The result of one wake-up. */
export interface Transcript {
  readonly hasSession: boolean;
  readonly arrivals: readonly Arrival[];
  /** The broker held back a live command, although it had nothing else to send. */
  readonly hasStalled: boolean;
}

/** Both brokers deliver in order, so a live command on this topic marks the end of the earlier deliveries. */
const MARKER_TOPIC = 'own/marker';

/**
 * Only a failing broker reaches these limits, and it must reach both. Each idle round includes a flush, so a busy
 * machine slows the rounds as much as the delivery.
 */
const STALL = { rounds: 200, ms: 2000 };

let deviceCount = 0;

export async function play(broker: Broker, script: Script): Promise<Transcript[]> {
  const name = `device-${++deviceCount}`;
  const login = await broker.addClient(name, script.isAdded);
  const backend = await Client.connect(broker, 5, broker.backend);
  return new Player(broker, script, login, backend).play();
}

class Player {
  readonly #broker: Broker;
  readonly #script: Script;
  readonly #login: Login;
  readonly #backend: Client;
  readonly #messages: readonly Message[];
  readonly #transcripts: Transcript[] = [];
  #device: Client | undefined;
  #isSessionKept = false;
  #getsMarkers = false;
  #markerCount = 0;
  #hasStalled = false;

  constructor(broker: Broker, script: Script, login: Login, backend: Client) {
    this.#broker = broker;
    this.#script = script;
    this.#login = login;
    this.#backend = backend;
    this.#messages = messagesOf(script.steps);
  }

  async play(): Promise<Transcript[]> {
    try {
      for (const step of this.#script.steps) {
        await this.#take(step);
        if (this.#device !== undefined && !this.#script.isHasty) await this.#awaitDeliveries();
      }
      return this.#transcripts;
    } finally {
      this.#device?.close();
      await this.#cleanUp();
    }
  }

  async #take(step: Step): Promise<void> {
    if (step.action === 'wake') return this.#wake(step);
    if (step.action === 'subscribe') return this.#subscribe(step.subscriptions);
    if (step.action === 'sleep') return this.#sleep();
    await this.#device?.awaitResponses();
    await this.#backend.publish(messagesOf([step]).map((message) => this.#packetOf(message)));
    if (step.qos === 0) await this.#flush();
  }

  async #wake({ start }: Wake): Promise<void> {
    const { version } = this.#script;
    this.#getsMarkers &&= this.#isSessionKept && start === 'persistent';
    this.#isSessionKept = start !== 'clean';
    this.#hasStalled = false;
    this.#device = await Client.connect(this.#broker, version, {
      ...this.#login,
      clean: start !== 'persistent',
      ...(version === 5 && this.#isSessionKept ? { properties: { sessionExpiryInterval: 86_400 } } : {}),
    });
  }

  #subscribe(subscriptions: readonly Subscription[]): void {
    const needsMarkers =
      !this.#getsMarkers && !subscriptions.some(({ filter }) => matchesFilter(filter, MARKER_TOPIC));
    const all = [
      ...subscriptions,
      ...(needsMarkers ? [{ filter: MARKER_TOPIC, qos: subscriptions[0].qos }] : []),
    ];
    this.#getsMarkers = true;
    this.#device.subscribe(all.map(({ filter, qos }) => ({ topic: this.#topicOf(filter), qos })));
  }

  async #sleep(): Promise<void> {
    const device = this.#device;
    if (this.#script.isHasty) await this.#awaitDeliveries();
    await device.disconnect();
    this.#device = undefined;
    const arrivals = device.received
      .filter(({ topic }) => topic !== this.#topicOf(MARKER_TOPIC))
      .map((packet) => ({ message: this.#messageOf(packet), qos: packet.qos, retain: packet.retain }));
    this.#transcripts.push({ hasSession: device.hasSession, arrivals, hasStalled: this.#hasStalled });
  }

  async #awaitDeliveries(): Promise<void> {
    const device = this.#device;
    await device.awaitResponses();
    if (this.#getsMarkers && !this.#hasStalled) this.#hasStalled = !(await this.#passMarker());
    await device.ping();
  }

  /** Returns false if the broker stalls. */
  async #passMarker(): Promise<boolean> {
    const device = this.#device;
    const payload = `marker ${++this.#markerCount}`;
    let readCount = device.received.length;
    await this.#backend.publish([{ topic: this.#topicOf(MARKER_TOPIC), payload, qos: 1, retain: false }]);
    let idle = { rounds: 0, sinceMs: performance.now() };
    while (idle.rounds++ < STALL.rounds || performance.now() - idle.sinceMs < STALL.ms) {
      await device.ping();
      const packets = device.received.slice(readCount);
      readCount += packets.length;
      if (packets.some((packet) => `${packet.payload}` === payload)) return true;
      if (packets.length > 0) idle = { rounds: 0, sinceMs: performance.now() };
      await this.#flush();
    }
    return false;
  }

  /** The acknowledgement of this message, which has no subscriber, shows that the broker has the earlier ones. */
  #flush(): Promise<void> {
    const topic = `${this.#broker.fleet.commands}/nobody`;
    return this.#backend.publish([{ topic, payload: 'flush', qos: 1, retain: false }]);
  }

  /** Leaves no retained broadcast for the next script, and no session that would queue its broadcasts. */
  async #cleanUp(): Promise<void> {
    if (this.#isSessionKept) await (await Client.connect(this.#broker, 4, this.#login)).disconnect();
    const topics = new Set(
      this.#messages.filter(({ kind }) => kind === 'retained').map(({ topic }) => topic),
    );
    await this.#backend.publish(
      [...topics].map((topic) => ({ topic: this.#topicOf(topic), payload: '', qos: 1, retain: true })),
    );
    await this.#backend.disconnect();
  }

  #topicOf(relative: string): string {
    const { commands, broadcasts } = this.#broker.fleet;
    return relative.replace(/^own|^all/, (root) =>
      root === 'all' ? broadcasts : `${commands}/${this.#login.clientId}`,
    );
  }

  #packetOf({ topic, qos, kind, number }: Message): Outgoing {
    const userProperties = { 'polylog.receipt': `${this.#login.clientId}-${number}` };
    return {
      topic: this.#topicOf(topic),
      payload: kind === 'clear' ? '' : `${number}`,
      qos,
      retain: kind !== 'plain',
      properties: this.#script.asksForReceipts ? { userProperties } : {},
    };
  }

  #messageOf(packet: IPublishPacket): Message {
    const payload = `${packet.payload}`;
    const message = this.#messages.find(
      ({ topic, kind, number }) =>
        (kind === 'clear' ? payload === '' : number === Number(payload)) &&
        this.#topicOf(topic) === packet.topic,
    );
    if (message === undefined) throw new Error(`The script has no message "${payload}" on ${packet.topic}`);
    return message;
  }
}
