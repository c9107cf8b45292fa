// A client that moves between nodes and reconnects by itself. It checks that its session survives, and that its client
// ID has one owner: the newest connection.
import assert from 'node:assert/strict';
import type { IConnackPacket, IPublishPacket, Packet } from 'mqtt-packet';
import { REASON } from '../../protocols/mqtt/reason-codes.ts';
import { ClientConnection, NEVER } from './connection.ts';
import type { Environment } from './environment.ts';
import { ClientSession } from './session.ts';

/** Shorter and longer than the server's wait for a coordinator. */
const CONNECT_TIMEOUTS_MS = [1_800, 7_000];
const PROBE_PACKET_ID = 0xffff;
/** `abandon` leaves the connection open, as a device does when it changes networks. */
const DEPARTURES = ['disconnect', 'close', 'abandon'] as const;
type Departure = (typeof DEPARTURES)[number];

export interface ClientOptions {
  readonly isClean?: boolean;
  /** Gives each connection a will whose payload is the connection's name. */
  readonly willTopic?: string;
  onConnect?(session: ClientSession): void;
  onMessage?(message: IPublishPacket): void;
}

export class RoamingClient {
  readonly connections: ClientConnection[] = [];
  session: ClientSession;
  readonly #environment: Environment;
  readonly #clientId: string;
  readonly #options: ClientOptions;
  #connecting: Promise<void> | undefined;
  #hasStoredSession = false;

  constructor(environment: Environment, clientId: string, options: ClientOptions = {}) {
    this.#environment = environment;
    this.#clientId = clientId;
    this.#options = options;
    this.session = this.#newSession();
  }

  /** Resolves once connected. Tries the given nodes in turn, or else random ones. */
  async connect(...route: number[]): Promise<this> {
    if (this.session.connection === undefined) this.#connecting ??= this.#connectWithRetries(route);
    await this.#connecting;
    return this;
  }

  /** Sometimes reconnects, after a delay that lets it interrupt the messages of the same round. */
  readonly roam = async (probability = 0.25): Promise<void> => {
    const { random } = this.#environment;
    if (!random.chance(probability)) return;
    await this.#environment.backOff(random.between(0, random.pick([8, 40])));
    await this.move(random.pick(DEPARTURES));
  };

  async move(departure: Departure, ...route: number[]): Promise<void> {
    await this.#connecting;
    const previous = this.#leave(departure);
    await this.connect(...route);
    if (previous !== undefined && !this.#options.isClean) probeOwnership(previous);
  }

  async stop(): Promise<void> {
    await this.#connecting;
    this.#leave('disconnect');
    await this.#environment.until(() => {
      const open = this.connections.find(({ closedAtMs }) => closedAtMs === NEVER);
      return open && `two owners: ${open.name} was never disconnected`;
    });
  }

  #newSession(): ClientSession {
    return new ClientSession((message) => this.#options.onMessage?.(message));
  }

  #leave(departure: Departure): ClientConnection | undefined {
    const { connection } = this.session;
    if (connection === undefined) return undefined;
    this.session.connection = undefined;
    connection.leftAtMs = this.#environment.nowMs();
    connection.onPacket = () => {};
    if (departure === 'disconnect') connection.send({ cmd: 'disconnect' });
    if (departure !== 'abandon') connection.end();
    return connection;
  }

  async #connectWithRetries(route: readonly number[]): Promise<void> {
    const { random, nodeIds } = this.#environment;
    for (let attempt = 0; ; attempt++) {
      await this.#attempt(route[attempt % route.length] ?? random.pick(nodeIds));
      if (this.session.connection !== undefined) break;
      await this.#environment.backOff(Math.min(30 * 3 ** attempt, 900));
    }
    this.#connecting = undefined;
  }

  #attempt(nodeId: number): Promise<void> {
    const environment = this.#environment;
    const connection = new ClientConnection(
      environment,
      `${this.#clientId}-${this.connections.length}`,
      nodeId,
    );
    this.connections.push(connection);
    connection.send(this.#connectPacket(connection));
    return new Promise((resolve) => {
      const timer = environment.setTimer(environment.random.pick(CONNECT_TIMEOUTS_MS), () => {
        connection.onPacket = () => {};
        connection.end();
        resolve();
      });
      connection.onPacket = (connack) => {
        assert(connack.cmd === 'connack');
        timer.cancel();
        resolve();
        // This code is a temporary refusal.
        if (connack.reasonCode !== REASON.SERVER_UNAVAILABLE) this.#onAccepted(connection, connack);
      };
      connection.closed
        .then(() => {
          timer.cancel();
          resolve();
          return this.#onClosed(connection);
        })
        .catch(environment.fail);
    });
  }

  #connectPacket({ name }: ClientConnection): Packet {
    const { isClean = false, willTopic } = this.#options;
    return {
      cmd: 'connect',
      protocolVersion: 5,
      clientId: this.#clientId,
      clean: isClean,
      properties: { sessionExpiryInterval: isClean ? 0 : 86_400 },
      ...(willTopic && { will: { topic: willTopic, payload: Buffer.from(name), qos: 1 } }),
    };
  }

  #onAccepted(connection: ClientConnection, { reasonCode, sessionPresent }: IConnackPacket): void {
    assert.equal(reasonCode, 0, `${connection.name} was refused with ${reasonCode}`);
    assert(sessionPresent || !this.#hasStoredSession, `lost session: ${connection.name}`);
    if (this.#options.isClean) this.session = this.#newSession();
    else this.#hasStoredSession = true;
    connection.acceptedAtMs = this.#environment.nowMs();
    connection.onPacket = (packet) => this.session.receive(packet);
    this.session.resume(connection);
    this.#options.onConnect?.(this.session);
  }

  async #onClosed(connection: ClientConnection): Promise<void> {
    if (this.session.connection !== connection) return;
    assert(
      connection.reasonCode !== REASON.SESSION_TAKEN_OVER,
      `wrong owner: an earlier connection displaced ${connection.name}`,
    );
    this.session.connection = undefined;
    await this.connect();
  }
}

/** A connection that was replaced must be unable to change the stored session. */
function probeOwnership(replaced: ClientConnection): void {
  replaced.onPacket = (packet) => {
    if (packet.cmd === 'suback' && packet.messageId === PROBE_PACKET_ID)
      assert(packet.granted[0] !== 1, `two owners: ${replaced.name} subscribed after it was replaced`);
  };
  replaced.send({
    cmd: 'subscribe',
    messageId: PROBE_PACKET_ID,
    subscriptions: [{ topic: 'probe', qos: 1 }],
  });
}

/** Starts a client with a persistent session and one subscription. */
export async function startSubscriber(
  environment: Environment,
  clientId: string,
  [filter, qos]: readonly [filter: string, qos: 1 | 2],
  onPayload: (payload: string) => void,
): Promise<RoamingClient> {
  const client = new RoamingClient(environment, clientId, {
    onMessage: ({ payload }) => onPayload(`${payload}`),
  });
  await client.connect();
  await client.session.subscribe(filter, qos);
  return client;
}
