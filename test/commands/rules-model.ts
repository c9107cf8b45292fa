// Plays seeded commands, waits and broken links against one device, and compares each packet with a plain statement of the
// rules. The device's window is one message, so a link breaks exactly at the command that it leaves unacknowledged.
import { expect } from 'vitest';
import type { Fleet } from '../end-to-end/added-fleet.ts';
import { SeededRandom } from '../simulation/random.ts';
import { powerOff, produce, send } from './traffic.ts';

/** The hub's lifetime. No run takes that long, and no age is close to it or to an expiry. */
export const LIFETIME = '1h';
const HOUR_S = 3600;
const WAITS_S = [2 * HOUR_S, 50 * HOUR_S];
const KINDS = [
  ...[{}, {}, { isFromKafka: true }, { qos: 0 }, { qos: 0 }],
  ...[3 * HOUR_S, 1001 * HOUR_S].flatMap((expirySeconds) => [{ expirySeconds }, { expirySeconds, qos: 0 }]),
  ...[{ retain: true }, { retain: true, qos: 0 }, { retain: true, isEmpty: true }],
];

class Rules {
  nowS = 0;
  log = [];
  unfinished = [];
  owed = new Set();

  constructor(isPersistent: boolean) {
    this.isPersistent = isPersistent;
  }

  after = (command) =>
    this.log.slice(this.log.indexOf(command) + 1).filter(({ topic }) => topic === command.topic);
  hasExpired = ({ atS, expirySeconds }) => expirySeconds !== undefined && this.nowS >= atS + expirySeconds;
  isReplaced = (command) =>
    command.isEmpty || (command.retain && this.after(command).some(({ retain }) => retain));
  isGone = (command) => this.hasExpired(command) || this.isReplaced(command);
  isLast = (command) => this.after(command).every(this.isGone);
  isPlain = ({ expirySeconds, retain }) => expirySeconds === undefined && !retain;

  sends(command): boolean {
    if (this.hasExpired(command)) return false;
    if (command.retain) return !this.isReplaced(command) || (this.isPersistent && command.qos > 0);
    if (command.qos > 0 && (command.expirySeconds || this.nowS < command.atS + HOUR_S)) return true;
    const endsTopic =
      this.isLast(command) || (this.isPlain(command) && !this.after(command).some(this.isPlain));
    return this.owed.has(command.topic) && endsTopic;
  }

  /** Returns the commands that a device receives if it acknowledges only this many. */
  connect(acknowledgedMax: number) {
    const sent = [];
    let count = 0;
    while (this.unfinished.length > 0) {
      const [command] = this.unfinished;
      if (this.sends(command)) {
        sent.push(command);
        if (!this.isLast(command)) this.owed.add(command.topic);
        if (command.qos > 0 && count++ === acknowledgedMax) break;
      }
      this.unfinished.shift();
    }
    const waiting = this.unfinished.filter((command) => !this.isGone(command));
    this.owed = new Set(waiting.map(({ topic }) => topic).filter((topic) => this.owed.has(topic)));
    return sent;
  }
}

export async function runRulesModel(
  fleet: Fleet,
  seed: number,
  rounds: number,
  skip: (ms: number) => unknown,
) {
  const random = new SeededRandom(seed);
  const rules = new Rules(seed % 2 === 0);
  const name = `relay-${seed}`;
  const trace: string[] = [];
  const logIn = async () => {
    const properties = { receiveMaximum: 1, sessionExpiryInterval: rules.isPersistent ? 2 ** 32 - 1 : 0 };
    const device = await fleet.logIn(name, { clean: !rules.isPersistent, properties }, 5);
    if (device.connack.sessionPresent) return device;
    // Retain Handling 2 leaves only the retained commands that have waited.
    device.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: [{ topic: `commands/${name}/#`, qos: 1, rh: 2 }],
    });
    await device.expect('suback');
    return device;
  };
  const publish = async (topic: string, kind) => {
    const command = { id: `${rules.log.length}`, topic, qos: 1, atS: rules.nowS, ...kind };
    trace.push(JSON.stringify(command));
    rules.log.push(command);
    rules.unfinished.push(command);
    if (kind.isFromKafka)
      await produce(fleet, `${name}/${topic}`, command.id, { partition: random.below(3) });
    else await send(fleet, `${name}/${topic}`, kind.isEmpty ? '' : command.id, command);
  };
  await fleet.add(name);
  await fleet.leave(await logIn(), name);
  for (let round = 1; round <= rounds; round++) {
    for (let count = random.below(8); count > 0; count--) {
      if (random.chance(0.8)) await publish(random.pick(['a', 'a', 'b']), random.pick(KINDS));
      else {
        const waitS = random.pick(WAITS_S.slice(0, rules.nowS < 100 * HOUR_S ? 2 : 1));
        rules.nowS += waitS;
        await skip(waitS * 1000);
      }
    }
    await publish(`end-${round}`, {});
    await fleet.awaitReadable('commands');
    // Each fourth connection is complete, so that no command uses up its attempts.
    const expected = rules.connect(round % 4 === 0 ? Number.POSITIVE_INFINITY : random.below(4));
    trace.push(
      `connection at ${rules.nowS} s gets ${expected.map(({ id }) => id)}, and leaves ${rules.unfinished[0]?.id}`,
    );
    const device = await logIn();
    for (const command of expected) {
      const { payload, messageId } = await device.expect('publish');
      expect(`${payload}`, `seed ${seed}:\n${trace.join('\n')}\n`).toBe(command.isEmpty ? '' : command.id);
      if (command.qos > 0 && command !== rules.unfinished[0]) device.send({ cmd: 'puback', messageId });
    }
    await (rules.unfinished.length === 0 ? fleet.leave(device, name) : powerOff(fleet, device, name));
  }
}
