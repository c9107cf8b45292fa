// Runs a scenario against one broker and detects the end of each step without sleeping:
// - Every client is pinged until nothing new arrives. Packets caused by the step precede the PINGRESP.
// - A broker may deliver asynchronously, after a flush. An observer therefore publishes a sentinel; once it arrives,
//   earlier messages have been delivered.
// - The second broker must first catch up with the reference broker, apart from the listed differences.
import { setTimeout as delay } from 'node:timers/promises';
import type { IConnectPacket, Packet } from 'mqtt-packet';
import type { Connect, Scenario, Step, Version } from './scenario.ts';
import { ScenarioClient, type Transcript } from './scenario-client.ts';

/** Consecutive idle ping rounds that end a step. A broker may notice a dropped connection only between rounds. */
const QUIET_ROUNDS = 3;
/** Only a failing scenario waits this long. */
const TIMEOUT_MS = 60_000;
/** The observer's topic. Only scenario filters ending in `#` match it. */
const SENTINEL_TOPIC = 'witness/of/all/that/was/published';

/** The packets received up to the end of a step. */
export interface Snapshot {
  /** Keyed by `<client> <connection number>`. */
  readonly transcripts: ReadonlyMap<string, Transcript>;
  /** See `ScenarioRun.counts`. */
  readonly counts: ReadonlyMap<string, number>;
}

/** The connections of one scenario to one server. */
class ScenarioRun {
  readonly connections = new Map<string, ScenarioClient>();
  readonly current = new Map<string, ScenarioClient>();
  readonly #port: number;
  readonly #prefix: string;
  /** After one timeout, the later steps do not wait for the missing packets, so the case can report them in time. */
  #hasTimedOut = false;
  #observer: ScenarioClient | undefined;
  #wake: () => void = () => undefined;

  readonly #members: readonly string[];

  constructor({ members = [] }: Scenario, { port, prefix }: RunOptions) {
    this.#members = members;
    this.#port = port;
    this.#prefix = prefix;
  }

  async open(version: Version, silent: boolean): Promise<ScenarioClient> {
    const sentinelTopic = `${this.#prefix}/${SENTINEL_TOPIC}`;
    const onEvent = (): void => this.#wake();
    return await ScenarioClient.open({
      port: this.#port,
      version,
      silent,
      prefix: this.#prefix,
      sentinelTopic,
      onEvent,
    });
  }

  async openObserver(): Promise<void> {
    const observer = await this.open(4, false);
    this.#observer = observer;
    observer.send(withPrefix(connectPacket('observer', {}, 4), this.#prefix));
    const subscriptions = [{ topic: `${this.#prefix}/${SENTINEL_TOPIC}`, qos: 0 as const }];
    observer.send({ cmd: 'subscribe', messageId: 1, subscriptions });
    await this.#waitOrThrow(() => observer.isSettled, 'the observer failed to connect');
  }

  /** Waits for all acknowledgements and expected packets, then until no more arrive. */
  async settle(actor: ScenarioClient | undefined, hasExpected: () => boolean): Promise<void> {
    const isComplete = (): boolean =>
      [...this.connections.values()].every(({ isSettled }) => isSettled) &&
      (this.#hasTimedOut || hasExpected());
    if (!(await this.until(isComplete))) this.#hasTimedOut = true;
    for (let quiet = 0; quiet < QUIET_ROUNDS;) {
      const before = this.#eventCount();
      // Ping the acting client first, so that its packet is processed before the others are pinged.
      if (actor !== undefined) await this.#ping([actor]);
      if (quiet === 0) await this.#sendSentinel();
      await this.#ping([...this.connections.values()]);
      quiet = this.#eventCount() === before ? quiet + 1 : 0;
    }
  }

  /** Returns false on timeout. */
  async until(condition: () => boolean): Promise<boolean> {
    const untilMs = performance.now() + TIMEOUT_MS;
    while (!condition()) {
      const leftMs = untilMs - performance.now();
      if (leftMs <= 0) return false;
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, leftMs);
        this.#wake = () => {
          clearTimeout(timer);
          resolve();
        };
      });
    }
    return true;
  }

  /** Packets received per connection. Members of a shared subscription are counted together. */
  counts(): ReadonlyMap<string, number> {
    const counts = new Map<string, number>();
    for (const [name, { eventCount }] of this.connections) {
      const location = this.#members.includes(name.split(' ')[0] ?? '') ? 'members' : name;
      counts.set(location, (counts.get(location) ?? 0) + eventCount);
    }
    return counts;
  }

  snapshot(): Snapshot {
    const transcripts = new Map([...this.connections].map(([name, client]) => [name, client.transcript()]));
    return { transcripts: structuredClone(transcripts), counts: this.counts() };
  }

  close(): void {
    for (const client of this.connections.values()) client.destroy();
    this.#observer?.destroy();
  }

  async #waitOrThrow(condition: () => boolean, message: string): Promise<void> {
    if (!(await this.until(condition))) throw new Error(`${this.#prefix}: ${message}`);
  }

  async #ping(clients: readonly ScenarioClient[]): Promise<void> {
    const connected = clients.filter(({ isConnected }) => isConnected);
    for (const client of connected) client.ping();
    await this.#waitOrThrow(
      () => connected.every(({ isConnected, pendingPings }) => !isConnected || pendingPings === 0),
      'timed out waiting for PINGRESP',
    );
  }

  async #sendSentinel(): Promise<void> {
    const observer = this.#observer;
    if (observer === undefined) return;
    const wanted = observer.sentinelCount + 1;
    const topic = `${this.#prefix}/${SENTINEL_TOPIC}`;
    observer.send({ cmd: 'publish', topic, payload: '', qos: 0, dup: false, retain: false });
    await this.#waitOrThrow(() => observer.sentinelCount >= wanted, 'timed out waiting for the sentinel');
  }

  #eventCount(): number {
    return [...this.connections.values()].reduce((sum, { eventCount }) => sum + eventCount, 0);
  }
}

export interface RunOptions {
  readonly port: number;
  readonly prefix: string;
  readonly reference?: {
    readonly steps: readonly Snapshot[];
    /** Whether every difference is a listed one. */
    matches(reference: Snapshot, own: Snapshot): boolean;
  };
}

/** Returns a snapshot for each step. */
export async function runScenario(scenario: Scenario, options: RunOptions): Promise<Snapshot[]> {
  const { prefix, reference } = options;
  const run = new ScenarioRun(scenario, options);
  const { connections, current } = run;
  const snapshots: Snapshot[] = [];
  const hasCaughtUp = (index: number): boolean => {
    if (reference === undefined) return true;
    const [expected, own] = [reference.steps[index]!, run.snapshot()];
    const hasAsMany = [...expected.counts].every(([name, count]) => (own.counts.get(name) ?? 0) >= count);
    return hasAsMany || reference.matches(expected, own);
  };
  try {
    await run.openObserver();
    for (const [index, step] of scenario.steps.entries()) {
      if (step.do === 'sleep') await delay(step.seconds * 1_000);
      else if (step.do === 'connect' || step.do === 'open') {
        const client = await openConnection(run, step, scenario.version, prefix);
        const nth = [...connections.keys()].filter((name) => name.startsWith(`${step.client} `)).length + 1;
        connections.set(`${step.client} ${nth}`, client);
        current.set(step.client, client);
      } else if (step.do === 'await') {
        const client = clientOf(step.client, current);
        await run.until(() => client.deliveredCount(step.topic) >= step.count);
      } else act(step, clientOf(step.client, current), prefix);
      const actor = step.do === 'sleep' ? undefined : current.get(step.client);
      await run.settle(actor, () => hasCaughtUp(index));
      snapshots.push(run.snapshot());
    }
    return snapshots;
  } finally {
    run.close();
  }
}

function clientOf(name: string, current: ReadonlyMap<string, ScenarioClient>): ScenarioClient {
  const client = current.get(name);
  if (client === undefined) throw new Error(`${name} is not connected`);
  return client;
}

async function openConnection(
  run: ScenarioRun,
  step: Extract<Step, { do: 'connect' | 'open' }>,
  version: Version,
  prefix: string,
): Promise<ScenarioClient> {
  const packet = step.do === 'connect' ? connectPacket(step.client, step.packet, version) : undefined;
  const silent = step.do === 'connect' && step.packet.withholdAcks === true;
  const client = await run.open(packet?.protocolVersion ?? version, silent);
  if (packet !== undefined) client.send(withPrefix(packet, prefix));
  return client;
}

function connectPacket(
  client: string,
  { withholdAcks, ...packet }: Connect,
  version: Version,
): IConnectPacket & { readonly protocolVersion: Version } {
  const protocolVersion = (packet.protocolVersion as Version | undefined) ?? version;
  return {
    cmd: 'connect',
    protocolId: protocolVersion === 3 ? 'MQIsdp' : 'MQTT',
    clientId: `~${client}`,
    clean: true,
    keepalive: 0,
    ...packet,
    protocolVersion,
  };
}

function act(
  step: Exclude<Step, { do: 'connect' | 'open' | 'sleep' | 'await' }>,
  client: ScenarioClient,
  prefix: string,
) {
  if (step.do === 'drop') client.destroy();
  else if (step.do === 'bytes') client.sendBytes(Buffer.from(step.hex.replace(/\s/g, ''), 'hex'));
  else client.send(withPrefix(step.packet, prefix));
}

/** Replaces `~` with `prefix` at the start of each string in the packet, or after `$share/…/`. */
function withPrefix<Kind extends Packet>(packet: Kind, prefix: string): Kind {
  const rename = (value: unknown): unknown => {
    if (typeof value === 'string') return value.replace(/^(\$share\/[^/]*\/)?~/, `$1${prefix}`);
    if (Buffer.isBuffer(value) || typeof value !== 'object' || value === null) return value;
    if (Array.isArray(value)) return value.map(rename);
    return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, rename(field)]));
  };
  return rename(packet) as Kind;
}
