// A secured hub with receipts, as one node or as three. Anonymous clients may do everything.
import { vi } from 'vitest';
import type { Broker } from '../../src/lifecycle/running-broker.ts';
import { startCluster } from '../helpers/cluster.ts';
import { mergeToml } from '../helpers/merge-toml.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { StallFreeClock } from '../helpers/stall-free-clock.ts';
import { commandSite, PATIENT } from './commands-fixture.ts';

export const PASSWORD = 'correct horse battery';

const LISTENERS = ['mqtt', 'kafka', 'http'].map(
  (name) =>
    `[[listener]]\nname = "secure-${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\nauth = ["plain"]\nanonymous = true\n`,
);
const RULES = ['*', 'ANONYMOUS'].flatMap((user) =>
  ['mqtt = "#"', 'topic = "*"'].map(
    (resource) => `[[access]]\nuser = "${user}"\nallow = ["all"]\n${resource}\n`,
  ),
);
const SETTINGS = `
[mqtt]
receipts_topic = "receipts"
receipts_for = ["commands/#"]
delayed_publish = true
[[topic]]
name = "commands"
partitions = 8
[[topic]]
name = "replies"
[[user]]
name = "operator"
password = "${PASSWORD}"
role = "admin"
${RULES.join('')}`;

/** `receipts_topic = ""` removes that key. */
const tomlWith = (changes: string) =>
  LISTENERS.join('') + withShippedSettings(mergeToml(SETTINGS, changes)).replace('receipts_topic = ""', '');

export type CommandHubs = Awaited<ReturnType<typeof startCommandHubs>>;

/** In the cluster, the operator, the devices and the backend use different nodes. */
export async function startCommandHubs(nodeCount: number) {
  const { brokers, reload, stop } = await (nodeCount === 1 ? startSingle() : startThree());
  const port = (index: number, name: string) =>
    brokers[index % nodeCount]!.listeners().find((view) => view.name === `secure-${name}`)!.port;
  const adminUrl = `http://127.0.0.1:${port(0, 'http')}`;
  const site = commandSite({ adminUrl, mqttPort: port(1, 'mqtt'), kafkaPort: port(2, 'kafka') }, PASSWORD);
  return { site, adminUrl, hubs: brokers.map(({ hub }) => hub), reload, stop };
}

interface Running {
  readonly brokers: readonly Broker[];
  reload(changes: string): Promise<void>;
  stop(): Promise<void>;
}

async function startSingle(): Promise<Running> {
  const clock = new StallFreeClock();
  const node = await startSecureHub(tomlWith(''), { clock });
  return {
    brokers: [node.broker],
    reload: async (changes) => void (await node.reload(tomlWith(changes))),
    stop: () => node.stop().finally(() => clock.stop()),
  };
}

async function startThree(): Promise<Running> {
  const options = (changes: string) => ({ toml: `anonymous = true\n${tomlWith(changes)}` });
  const cluster = await startCluster(options(''));
  await vi.waitUntil(() => cluster.node(1).broker.hub.topics.get('receipts'), PATIENT);
  await cluster.settled();
  return {
    brokers: cluster.nodes.map(({ broker }) => broker),
    async reload(changes) {
      for (const { nodeId, broker } of cluster.nodes) {
        await broker.reconfigure(cluster.configOf(nodeId, options(changes)));
        await cluster.settled();
      }
    },
    stop: () => cluster.stop(),
  };
}
