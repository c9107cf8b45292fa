// An MQTT 3.1.1 device with a persistent session, a retained will and its own subscription. On every connection it
// subscribes again and publishes a retained "online".
import type { Duplex } from 'node:stream';
import { generate, type Packet, parser } from 'mqtt-packet';
import { LOOPBACK } from '../../helpers/ports.ts';
import { SeededRandom } from '../../simulation/random.ts';
import { type DeviceTls, openSocket } from './device-sockets.ts';
import type { Ledger } from './ledger.ts';

export const BROADCAST_TOPIC = 'commands/@all';
const LOGIN_TIMEOUT_MS = 30_000;
const SETUP_IDS = { subscribe: 1, online: 2, settings: 3 } as const;
const FIRST_READING_ID = 4;
const READING_IDS = 60_000;
/** One source address has too few ephemeral ports for a large fleet that reconnects. */
const DEVICES_PER_ADDRESS = 500;
/** All devices share one thread, which cannot finish thousands of interleaved TLS handshakes before they time out. */
const HANDSHAKES_MAX = 500;
const handshakes = new Set<Duplex>();

const nameOf = (number: number): string => `unit-${number}`;
export const deviceNames = (length: number): string[] =>
  Array.from({ length }, (_, number) => nameOf(number));

export interface DeviceOptions {
  readonly ports: readonly number[];
  readonly tls: DeviceTls | undefined;
  readonly loginOf: ((name: string) => { readonly username: string; readonly password: Buffer }) | undefined;
  /** The device retains its settings once, and is online only when it has read them. */
  readonly readsSettings: boolean;
  /** A device waits between one and two times this long before it connects again. */
  readonly retryMs: number;
  /** The MQTT topics over which the device spreads its readings. Default: 1. */
  readonly sensors?: number;
  readonly readings: Ledger;
  readonly commands: Ledger;
}

export class Device {
  readonly name: string;
  attempts = 0;
  startsClean = false;
  /** Connections that should have found the session, and did not. */
  lostSessions = 0;
  hasBroadcast = false;
  readonly #number: number;
  readonly #options: DeviceOptions;
  /** Ledger IDs by packet ID. */
  readonly #unacknowledged = new Map<number, number>();
  /** The replies that this connection needs before the device is online. */
  readonly #awaited = new Set<keyof typeof SETUP_IDS>();
  readonly #random: SeededRandom;
  #hasBeenOnline = false;
  #readingCount = 0;
  #socket: Duplex | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(number: number, options: DeviceOptions) {
    this.name = nameOf(number);
    this.#number = number;
    this.#random = new SeededRandom(number);
    this.#options = options;
  }

  get isOnline(): boolean {
    return this.#socket !== undefined && this.#awaited.size === 0;
  }

  start(delayMs = 0): void {
    this.#timer = setTimeout(() => this.#connect(), delayMs + this.#random.next() * this.#options.retryMs);
  }

  /** Closes the socket without DISCONNECT, and stays away until {@link start}. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#socket?.destroy();
    this.#socket = undefined;
  }

  /** Sends DISCONNECT, which discards the will. */
  disconnect(): void {
    this.#socket?.end(generate({ cmd: 'disconnect' }));
    this.#socket = undefined;
  }

  sendReading(): void {
    if (!this.isOnline) return;
    const { id, payload } = this.#options.readings.create();
    const packetId = FIRST_READING_ID + (id % READING_IDS);
    this.#unacknowledged.set(packetId, id);
    const { sensors = 1 } = this.#options;
    const sensor = sensors > 1 ? `/sensor-${this.#readingCount++ % sensors}` : '';
    this.#send(publish(`readings/${this.name}${sensor}`, payload, packetId, false));
  }

  #connect(): void {
    if (handshakes.size >= HANDSHAKES_MAX) {
      this.start();
      return;
    }
    const { ports, tls, loginOf, readsSettings, retryMs } = this.#options;
    const port = ports[(this.#number + this.attempts++) % ports.length]!;
    const localAddress = `127.0.0.${1 + Math.floor(this.#number / DEVICES_PER_ADDRESS)}`;
    const socket = openSocket(this.#number, { host: LOOPBACK, port, localAddress, tls });
    if (tls) {
      handshakes.add(socket);
      for (const event of ['secureConnect', 'close']) socket.once(event, () => handshakes.delete(socket));
    }
    this.#socket = socket;
    this.#unacknowledged.clear();
    this.#awaited.add('subscribe').add('online');
    if (readsSettings) this.#awaited.add('settings');
    this.#timer = setTimeout(() => socket.destroy(), LOGIN_TIMEOUT_MS);
    const packets = parser().on('packet', (packet) => this.#handle(packet));
    socket.on('data', (chunk: Buffer) => packets.parse(chunk));
    socket.on('error', () => socket.destroy());
    socket.on('close', () => {
      if (this.#socket !== socket) return;
      this.stop();
      this.start(retryMs);
    });
    const will = {
      topic: `status/${this.name}`,
      payload: Buffer.from('offline'),
      qos: 1,
      retain: true,
    } as const;
    this.#send({
      cmd: 'connect',
      clientId: this.name,
      clean: this.startsClean,
      keepalive: 3600,
      will,
      ...loginOf?.(this.name),
    });
  }

  #handle(packet: Packet): void {
    switch (packet.cmd) {
      case 'connack':
        if (packet.returnCode === 0) this.#setUp(packet.sessionPresent);
        return;
      case 'suback':
        if (packet.granted.every((qos) => qos === 1)) this.#complete('subscribe');
        return;
      case 'puback': {
        if (packet.messageId === SETUP_IDS.online) this.#complete('online');
        const id = this.#unacknowledged.get(packet.messageId!);
        if (this.#unacknowledged.delete(packet.messageId!)) this.#options.readings.acknowledge(id!);
        return;
      }
      case 'publish':
        this.#send({ cmd: 'puback', messageId: packet.messageId! });
        if (packet.topic === BROADCAST_TOPIC) this.hasBroadcast = true;
        else if (packet.topic.startsWith('settings/')) this.#complete('settings');
        else this.#options.commands.receive(packet.payload);
    }
  }

  #setUp(isSessionPresent: boolean): void {
    if (this.#hasBeenOnline && !isSessionPresent) this.lostSessions++;
    const settings = this.#options.readsSettings ? [`settings/${this.name}`] : [];
    const filters = [`commands/${this.name}/#`, BROADCAST_TOPIC, ...settings];
    this.#send(
      ...(this.#hasBeenOnline ? [] : settings).map((topic) =>
        publish(topic, '{"interval":10}', SETUP_IDS.settings, true),
      ),
      {
        cmd: 'subscribe',
        messageId: SETUP_IDS.subscribe,
        subscriptions: filters.map((topic) => ({ topic, qos: 1 })),
      },
      publish(`status/${this.name}`, 'online', SETUP_IDS.online, true),
    );
  }

  #complete(step: keyof typeof SETUP_IDS): void {
    this.#awaited.delete(step);
    if (!this.isOnline) return;
    this.#hasBeenOnline = true;
    clearTimeout(this.#timer);
  }

  #send(...packets: Packet[]): void {
    this.#socket?.write(Buffer.concat(packets.map((packet) => generate(packet))));
  }
}

function publish(topic: string, payload: string, messageId: number, retain: boolean): Packet {
  return { cmd: 'publish', topic, payload, messageId, retain, qos: 1, dup: false };
}
