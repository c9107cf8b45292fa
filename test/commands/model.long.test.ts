// A sample of the command model, with hubs in this process. cluster/commands.cluster.ts kills real processes.
import { onTestFinished, test } from 'vitest';
import { crashImageOf, Fleet, startFleet, tomlOf } from '../end-to-end/added-fleet.ts';
import { startCluster } from '../helpers/cluster.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { StallFreeClock } from '../helpers/stall-free-clock.ts';
import { newDirectory } from '../src/backup/points/fixture.ts';
import { modelSeeds, runCommandModel, type Site } from './model.ts';
import { LIFETIME, runRulesModel } from './rules-model.ts';

const TOML = tomlOf('keep_commands = true');
const RULES = `keep_commands = true\ncommand_lifetime = "${LIFETIME}"`;
const LISTENERS = { mqtt: 'mqtt', http: 'api' };
const OPTIONS = { timeout: 180_000 };

test.each(modelSeeds(1))(
  'every command has a true receipt on one node, with seed %i',
  OPTIONS,
  async (seed) => {
    let directory = newDirectory();
    let hub = await startSecureHub(TOML, { directory });
    onTestFinished(() => hub.stop());
    const site: Site = {
      ports: (listener) => [hub.port(LISTENERS[listener])],
      async restart() {
        directory = crashImageOf({ directory });
        await hub.stop();
        hub = await startSecureHub(TOML, { directory });
      },
    };
    await runCommandModel(site, seed, 200, 2);
  },
);

test.each(modelSeeds(1))(
  'every command has a true receipt on three nodes, with seed %i',
  OPTIONS,
  async (seed) => {
    const cluster = await startCluster({ toml: `anonymous = true\n${TOML}` });
    onTestFinished(() => cluster.stop());
    const site: Site = {
      ports: (listener) =>
        cluster.nodes.map(
          ({ broker }) => broker.listeners().find(({ name }) => name === LISTENERS[listener])!.port,
        ),
      async restart(nodeIndex) {
        const { nodeId } = cluster.nodes[nodeIndex]!;
        cluster.kill(nodeId);
        cluster.evict(nodeId);
        await cluster.start(nodeId);
        await cluster.settled();
      },
    };
    await runCommandModel(site, seed, 120, 1);
  },
);

test.each(modelSeeds(4))(
  'a device gets what the rules say on one node, with seed %i',
  OPTIONS,
  async (seed) => {
    const fleet = await startFleet(newDirectory(), RULES);
    await runRulesModel(fleet, seed, 40, (ms) => fleet.clock.skip(ms));
  },
);

test.each(modelSeeds(2))(
  'a device gets what the rules say on three nodes, with seed %i',
  OPTIONS,
  async (seed) => {
    const clock = new StallFreeClock();
    const cluster = await startCluster({ toml: `anonymous = true\n${tomlOf(RULES)}`, clock });
    onTestFinished(() => cluster.stop());
    // Running nodes would lose their leases, so the time passes while the cluster is stopped.
    const skip = async (ms: number) => {
      const { nodes } = cluster;
      await Promise.all(nodes.map((node) => node.stop()));
      clock.skip(ms);
      await Promise.all(nodes.map(({ nodeId }) => cluster.start(nodeId)));
      await cluster.settled();
      await cluster.electPreferred();
    };
    await runRulesModel(new Fleet(() => cluster.nodes.map(({ broker }) => broker)), seed, 12, skip);
  },
);
