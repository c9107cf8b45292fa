// The hub's CPU time for many commands on the topic of one added device, in the fleet of `init --fleet`.
import { FLEETS, type HubBroker, withHub } from '../../commands/mosquitto/brokers.ts';
import { Client, type Outgoing } from '../../commands/mosquitto/clients.ts';
import { cpuMicroseconds } from '../measured-hub.ts';
import { confineToOneCore } from '../paired/compare-checkouts.ts';

const DEVICE = 'pump';
const TOPIC = `${FLEETS.default.commands}/${DEVICE}`;

interface CommandLoad {
  readonly name: string;
  readonly count: number;
  /** The commands take these values in turn. */
  readonly qos: readonly Outgoing['qos'][];
  /** The commands are published before the device connects, and only their delivery is measured. */
  readonly topics?: number;
  readonly isBacklog?: boolean;
}

export const COMMAND_LOADS: readonly CommandLoad[] = [
  { name: '30,000 live, alternating QoS 1 and 0', count: 30_000, qos: [1, 0] },
  { name: '20,000 live at QoS 0', count: 20_000, qos: [0] },
  { name: 'A backlog of 20,000', count: 20_000, qos: [1], isBacklog: true },
  { name: 'A backlog of 20,000 on 2,000 topics', count: 20_000, qos: [1], isBacklog: true, topics: 2000 },
];

/** Runs the load on a new hub of each program, at the same time and on one core. Returns their microseconds per command. */
export function measureCommands(load: CommandLoad, programs: readonly string[]): Promise<number[]> {
  return withHubs(programs, [], async (hubs) => {
    const runs = await Promise.all(hubs.map((hub) => prepare(load, hub)));
    await confineToOneCore(hubs);
    return Promise.all(runs.map((run) => run()));
  });
}

function withHubs<Result>(
  [program, ...others]: readonly string[],
  started: readonly HubBroker[],
  use: (hubs: readonly HubBroker[]) => Promise<Result>,
): Promise<Result> {
  if (program === undefined) return use(started);
  return withHub(program, FLEETS.default, (hub) => withHubs(others, [...started, hub], use));
}

/** Returns the measured part of the load. */
async function prepare({ count, qos, isBacklog, topics }: CommandLoad, hub: HubBroker) {
  const commands = Array.from({ length: count }, (_, index): Outgoing => {
    const topic = topics ? `${TOPIC}/${index % topics}` : TOPIC;
    return { topic, payload: `${index}`, qos: qos[index % qos.length]!, retain: false };
  });
  const login = await hub.addClient(DEVICE, true);
  const backend = await Client.connect(hub, 4, hub.backend);
  if (isBacklog) await backend.publish(commands);
  const device = await Client.connect(hub, 4, { ...login, clean: true });
  return async (): Promise<number> => {
    const before = cpuMicroseconds(hub.pid);
    device.subscribe([{ topic: topics ? `${TOPIC}/#` : TOPIC, qos: 1 }]);
    await device.awaitResponses();
    if (!isBacklog) await backend.publish(commands);
    await device.awaitMessages(count);
    await device.ping();
    return (cpuMicroseconds(hub.pid) - before) / count;
  };
}
