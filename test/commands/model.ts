// A seeded model of the commands of added devices. It mixes clean and persistent starts, each QoS, several SUBSCRIBEs,
// retained commands, silent links, expiry, cancelling, removal and restarts, and compares the sockets' traffic with the receipts.
import { setTimeout } from 'node:timers/promises';
import type { ISubscription } from 'mqtt-packet';
import { expect } from 'vitest';
import { LOST_LINKS_MAX } from '../../protocols/mqtt/fleet/commands/command-queue.ts';
import { CLEAN_SENDS_MAX } from '../../protocols/mqtt/fleet/commands/held-commands.ts';
import { type Connected, connect, publish, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { until } from '../helpers/wait.ts';
import { SeededRandom } from '../simulation/random.ts';
import { type Command, ModelledDevice } from './modelled-device.ts';

/** One hub or a cluster with the rules of `init --fleet`, receipts, and the password "secret" for every user. */
export interface Site {
  /** One for each node. */
  ports(listener: 'mqtt' | 'http'): readonly number[];
  /** Stops a node, and returns when it serves again. */
  restart(nodeIndex: number): Promise<void>;
}

interface Receipt {
  readonly id: string;
  readonly clientId: string;
  readonly outcome: string;
  readonly reason?: string;
  readonly alreadySent?: boolean;
}

const DEVICE_COUNT = 3;
const QOS_LEVELS = [0, 0, 1, 1, 2] as const;

/** `POLYLOG_COMMAND_RUNS` seeds from `POLYLOG_COMMAND_FIRST`. */
export function modelSeeds(defaultCount: number, defaultFirst = 1): number[] {
  const first = Number(process.env['POLYLOG_COMMAND_FIRST'] ?? defaultFirst);
  const length = Number(process.env['POLYLOG_COMMAND_RUNS'] ?? defaultCount);
  return Array.from({ length }, (_, index) => first + index);
}

export async function runCommandModel(
  site: Site,
  seed: number,
  steps: number,
  restarts: number,
): Promise<void> {
  const model = new Model(site, seed);
  await model.start();
  const interval = Math.ceil(steps / (restarts + 1));
  for (let step = 1; step <= steps; step++)
    await (step % interval === 0 && step < steps ? model.restart() : model.step());
  await model.finish();
}

class Model {
  readonly #site: Site;
  readonly #seed: number;
  readonly #random: SeededRandom;
  readonly #devices: ModelledDevice[] = [];
  readonly #removed: ModelledDevice[] = [];
  readonly #trace: string[] = [];
  #backend: Connected | undefined;
  #commandCount = 0;

  constructor(site: Site, seed: number) {
    this.#site = site;
    this.#seed = seed;
    this.#random = new SeededRandom(seed);
  }

  async start(): Promise<void> {
    for (let index = 0; index < DEVICE_COUNT; index++)
      this.#devices.push(await this.#add(`unit-${this.#seed}-${index}`));
  }

  async step(): Promise<void> {
    const random = this.#random;
    const device = random.pick(this.#devices);
    const choice = random.below(100);
    const act = async (name: string, action: () => unknown) => {
      this.#trace.push(`${device.name} ${name}`);
      await action();
    };
    if (choice < 4) await this.#command(`${device.name}/r`, true, true);
    else if (choice < 36)
      await this.#command(random.pick(['@all', ...['a', 'a', 'b'].map((leaf) => `${device.name}/${leaf}`)]));
    else if (choice < 40) await act('cancel', () => this.#cancel(device));
    else if (choice < 42) await act('replace', () => this.#replace(device));
    else if (choice < 48) await setTimeout(random.pick([5, 20, 300]));
    else if (!device.isActive || choice < 54) await this.#connect(device);
    else if (choice < 76) await this.#subscribe(device, [this.#subscription(device)]);
    else if (choice < 84) await act('silence', () => device.silence());
    else if (choice < 90) await act('cut', () => device.cut());
    else await act('leave', () => device.leave());
  }

  async restart(): Promise<void> {
    const nodeIndex = this.#random.below(this.#site.ports('mqtt').length);
    this.#trace.push(`restart node ${nodeIndex}`);
    // These are on their way when the node stops.
    for (const { name } of this.#devices) await this.#command(`${name}/a`);
    await this.#site.restart(nodeIndex);
    for (const device of [...this.#devices, ...this.#removed]) {
      device.note('crash');
      device.cut();
    }
    this.#backend = undefined;
  }

  async finish(): Promise<void> {
    for (const device of this.#devices) {
      await until('the device has subscribed', async () => {
        await device.connect(this.#port('mqtt'), 4, { clean: true });
        await device.subscribe({ topic: 'commands/#', qos: 1 });
      });
      const id = await this.#command(`${device.name}/a`, false);
      await until('the last command has arrived', () =>
        expect(device.commands.get(id)!.isAcknowledged).toBe(true),
      );
    }
    const devices = [...this.#devices, ...this.#removed];
    const commands = devices.flatMap((device) =>
      [...device.commands.values()].map((each) => [device, each] as const),
    );
    const reader = await this.#logInBackend();
    await subscribe(reader, { topic: '$replay/earliest/receipts/#', qos: 0 });
    const findProblems = (): string[] => {
      const receipts = reader.received.flatMap((packet): Receipt[] =>
        packet.cmd === 'publish' ? [JSON.parse(`${packet.payload}`)] : [],
      );
      return commands.flatMap(([{ name }, command]) => {
        const own = receipts.filter(({ id, clientId }) => id === command.id && clientId === name);
        if (own.length === 0 && command.qos === 0 && command.causes.has('crash')) return [];
        if (own.length === 0) return [`${name} has no receipt for ${command.id}`];
        return own.filter((each) => !isTrue(each, command)).map((each) => `untrue: ${JSON.stringify(each)}`);
      });
    };
    await until('the receipts are complete', () => expect(findProblems()).toEqual([]), 20_000).catch(
      () => {},
    );
    const problems = devices.flatMap(({ name, violations }) => violations.map((each) => `${name}: ${each}`));
    problems.push(...findProblems());
    for (const device of devices) device.close();
    expect(problems, `seed ${this.#seed}:\n${this.#trace.join('\n')}\n`).toEqual([]);
    expect(commands.filter(([, { arrivals }]) => arrivals.length > 0).length).toBeGreaterThan(DEVICE_COUNT);
  }

  #port(listener: 'mqtt' | 'http'): number {
    return this.#random.pick(this.#site.ports(listener));
  }

  async #post(path: string, body?: object): Promise<number> {
    const response = await fetch(`http://127.0.0.1:${this.#site.ports('http')[0]}/api/v1/${path}`, {
      method: 'POST',
      headers: {
        authorization: `Basic ${btoa('admin:secret')}`,
        ...(body && { 'content-type': 'application/json' }),
      },
      body: body ? JSON.stringify(body) : null,
    });
    await response.arrayBuffer();
    return response.status;
  }

  async #add(name: string): Promise<ModelledDevice> {
    const devices = [{ name, password: 'secret' }];
    expect(await this.#post('device-logins:add', { devices, leftovers: 'keep' })).toBe(200);
    return new ModelledDevice(name);
  }

  /** The name goes to a new owner, which must get none of the old commands. */
  async #replace(device: ModelledDevice): Promise<void> {
    device.cut();
    device.note('removal');
    for (const action of ['remove', 'unblock'])
      expect(await this.#post(`device-logins:${action}`, { devices: [{ name: device.name }] })).toBe(200);
    this.#removed.push(device);
    this.#devices[this.#devices.indexOf(device)] = await this.#add(device.name);
  }

  async #cancel(device: ModelledDevice): Promise<void> {
    device.note('cancel');
    device.note('cut');
    device.silence();
    await until('the commands are cancelled', async () =>
      expect(await this.#post(`mqtt/devices/${device.name}/messages:cancel`)).toBe(200),
    );
  }

  #logInBackend(): Promise<Connected> {
    const port = this.#port('mqtt');
    return until('the backend has connected', () =>
      connect(port, { username: 'backend', password: Buffer.from('secret') }),
    );
  }

  async #command(target: string, isVaried = true, retain = false): Promise<string> {
    const topic = `commands/${target}`;
    const id = `${this.#seed}-${++this.#commandCount}`;
    const expires = isVaried && this.#random.chance(0.15);
    const qos = this.#random.pick(isVaried && !retain ? ([0, 1, 1, 1, 2] as const) : ([1, 1, 1, 2] as const));
    this.#trace.push(`command ${id} to ${target} at QoS ${qos}${expires ? ', expiring' : ''}`);
    for (const device of this.#devices) {
      if (target !== '@all' && !target.startsWith(`${device.name}/`)) continue;
      const causes: Command['causes'] = new Set();
      const state = { arrivals: [], isAcknowledged: false, isFinal: false, connectionCount: 1, causes };
      const command = { id, topic, qos, retain, expires, ...state };
      if (retain) device.note('replacement', topic);
      device.commands.set(id, command);
      device.noteIfUnmatched(command);
    }
    const properties = {
      userProperties: { 'polylog.receipt': id },
      ...(expires && { messageExpiryInterval: 1 }),
    };
    this.#backend ??= await this.#logInBackend();
    if (qos === 0) this.#backend.send(publishPacket(topic, { payload: id, qos, properties }));
    // At QoS 0, another publish shows that the hub has read the command.
    const reasonCode = await (qos === 0
      ? publish(this.#backend, 'commands/nobody')
      : publish(this.#backend, topic, { payload: id, qos, retain, properties }));
    expect([0, 0x10]).toContain(reasonCode);
    return id;
  }

  #subscription({ name }: ModelledDevice): ISubscription {
    const target = this.#random.pick([`${name}/#`, `${name}/#`, `${name}/a`, `${name}/b`, '@all/#', '#']);
    return { topic: `commands/${target}`, qos: this.#random.pick(QOS_LEVELS) };
  }

  async #subscribe(device: ModelledDevice, subscriptions: ISubscription[]): Promise<void> {
    this.#trace.push(
      `${device.name} subscribes to ${subscriptions.map(({ topic, qos }) => `${topic} at ${qos}`)}`,
    );
    await device.subscribe(...subscriptions);
  }

  /** A persistent session keeps only its own subscriptions, so it must subscribe to all its commands in the end. */
  async #connect(device: ModelledDevice): Promise<void> {
    const random = this.#random;
    const version = random.pick([3, 4, 4, 5, 5] as const);
    const clean = random.chance(0.7);
    const sessionExpiryInterval = version === 5 ? random.pick([0, 0, 3600]) : 0;
    const port = this.#port('mqtt');
    this.#trace.push(
      `${device.name} connects: version ${version}, clean ${clean}, expiry ${sessionExpiryInterval}`,
    );
    await until('the device has connected', () =>
      device.connect(port, version, {
        clean,
        ...(version === 5 && { properties: { sessionExpiryInterval } }),
      }),
    );
    if (clean) return random.chance(0.6) ? this.#subscribe(device, [this.#subscription(device)]) : undefined;
    const [own, all] = [device.name, '@all'].map((target) => ({
      topic: `commands/${target}/#`,
      qos: random.pick(QOS_LEVELS),
    }));
    if (random.chance(0.4)) return this.#subscribe(device, [own!, all!]);
    await this.#subscribe(device, [own!]);
    if (random.chance(0.7) || device.cutCount++ >= LOST_LINKS_MAX) return this.#subscribe(device, [all!]);
    this.#trace.push(`${device.name} cut`);
    device.cut();
  }
}

function isTrue({ outcome, reason, alreadySent }: Receipt, command: Command): boolean {
  const { arrivals, causes } = command;
  const mayBeLost = causes.has('cut') || causes.has('crash');
  if (outcome === 'acknowledged') return command.isAcknowledged;
  if (outcome === 'sent') return arrivals.some(({ qos }) => qos === 0) || mayBeLost;
  if (outcome !== 'dropped') return false;
  // A retained command also arrives for new subscriptions.
  if (command.retain && !alreadySent) return isExplained(reason!, false, command);
  if (arrivals.length > 0 ? !alreadySent : alreadySent && !mayBeLost) return false;
  return isExplained(reason!, alreadySent, command);
}

function isExplained(reason: string, alreadySent: boolean | undefined, command: Command): boolean {
  const { causes } = command;
  const explanations: Record<string, boolean | undefined> = {
    offline: command.qos === 0,
    replaced: command.retain && causes.has('replacement'),
    expired: command.expires,
    cancelled: causes.has('cancel'),
    'session-deleted': causes.has('removal'),
    unsubscribed: causes.has('unmatched'),
    unacknowledged: alreadySent && command.connectionCount >= CLEAN_SENDS_MAX,
    disconnected: alreadySent,
  };
  return explanations[reason] === true;
}
