// The model of commands/ with real processes: under kill -9, and while nodes change to the last release and back.
import { parse, stringify } from 'smol-toml';
import { describe, onTestFinished, test } from 'vitest';
import { modelSeeds, runCommandModel, type Site } from '../commands/model.ts';
import { tomlOf } from '../end-to-end/added-fleet.ts';
import { OWN_PROGRAM, temporaryDirectory } from '../helpers/hub-process.ts';
import { LAST_RELEASE, releasedProgram } from '../release/released-program.ts';
import type { HubNode } from './harness/hub-node.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';
import { startSingleNode } from './harness/released-fleet.ts';

const OPTIONS = { timeout: 900_000 };

async function startHubs(nodes: number, program: string) {
  const { listener, ...tables } = parse(tomlOf('keep_commands = true'));
  const settings = {
    listeners: { kafka: { anonymous: true }, http: { auth: ['plain'] }, mqtt: { auth: ['plain'] } },
    toml: `${stringify({ ...tables, topics: { partitions: 3, state_partitions: 3 } })}\n`,
    login: 'admin:secret',
    program,
  };
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const site =
    nodes === 1
      ? await startSingleNode(settings, directory.path)
      : await ProcessCluster.start({ ...settings, nodes, etcdMembers: 1, cluster: NO_FALSE_EVICTIONS });
  onTestFinished(() => site.stop());
  const ports: Site['ports'] = (protocol) => site.hubs.map((hub) => hub.port(protocol));
  return { hubs: site.hubs, recover: () => site.recover(), ports };
}

describe.each([1, 3])('on %i node(s)', (nodes) => {
  test.each(modelSeeds(6, 101))(
    'every command has a true receipt under kill -9, with seed %i',
    OPTIONS,
    async (seed) => {
      const { hubs, recover, ports } = await startHubs(nodes, OWN_PROGRAM);
      const restart = async (nodeIndex: number) => {
        await hubs[nodeIndex]!.stop('SIGKILL');
        await recover();
      };
      await runCommandModel({ ports, restart }, seed, 400, 3);
    },
  );

  test.each(modelSeeds(2, 201))(
    'every command has a true receipt while nodes change their release, with seed %i',
    OPTIONS,
    async (seed) => {
      const released = await releasedProgram(LAST_RELEASE);
      const { hubs, recover, ports } = await startHubs(nodes, released);
      const upgraded = new Set<HubNode>();
      const changeRelease = async (hub: HubNode) => {
        await hub.stop('SIGTERM');
        const isDowngrade = upgraded.delete(hub);
        if (!isDowngrade) upgraded.add(hub);
        hub.upgrade(isDowngrade ? released : OWN_PROGRAM);
        await recover();
      };
      for (const hub of hubs.slice(0, 2)) await changeRelease(hub);
      await runCommandModel({ ports, restart: (index) => changeRelease(hubs[index]!) }, seed, 400, 3);
    },
  );
});
