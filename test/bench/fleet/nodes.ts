// The processes of one hub, or of a cluster with its etcd.
import { randomUUID } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { EtcdCluster } from '../../cluster/harness/etcd-cluster.ts';
import { run } from '../../helpers/child.ts';
import { type HubProcess, startConfiguredHub } from '../../helpers/hub-process.ts';
import { mergeToml } from '../../helpers/merge-toml.ts';
import { addressOf, freePort } from '../../helpers/ports.ts';
import type { FleetTarget } from './target.ts';

export interface NodesOptions {
  readonly directory: string;
  readonly program: string;
  readonly nodes: number;
  /** Sets the limits that the hub and V8 would derive from a container of this size. */
  readonly memoryMiB: number;
  /** Default: POLYLOG_TEST_IO_THREADS, or else the hub's own default. */
  readonly ioThreads?: number;
}

export interface Nodes extends Pick<FleetTarget, 'pids' | 'stopNode' | 'startNode' | 'close'> {
  /** The running nodes. */
  readonly hubs: readonly HubProcess[];
}

export const heapOptions = (memoryMiB: number): string[] => [`--max-old-space-size=${memoryMiB >> 1}`];

/** @param configure returns the settings of the next node, with free ports */
export async function startNodes(
  { directory, program, nodes, memoryMiB, ioThreads }: NodesOptions,
  configure: () => Promise<string>,
  preload: readonly string[] = [],
): Promise<Nodes> {
  const etcd = nodes > 1 ? await EtcdCluster.start(directory, { members: 1 }) : undefined;
  const secret = randomUUID();
  const nodeOptions = [...heapOptions(memoryMiB), ...preload];
  const prepare = async (nodeId: number) => {
    const home = join(directory, `node-${nodeId}`);
    const config = join(home, 'polylog.toml');
    const sections = [
      mergeToml(
        await configure(),
        `[server]\nnode_id = ${nodeId}\ndata_dir = "data"\nmemory_limit = "${memoryMiB}MiB"`,
        'log.format = "json"\nkafka.group_initial_rebalance_delay = "0s"',
      ),
    ];
    if (etcd !== undefined)
      sections.push(
        `[[listener]]\nname = "peer"\nprotocol = "peer"\nbind = "${addressOf(await freePort())}"`,
        `[cluster]\nname = "fleet"\nsecret = "${secret}"`,
        `[cluster.etcd]\nendpoints = ["${addressOf(etcd.members[0]!.port)}"]`,
      );
    mkdirSync(home);
    writeFileSync(config, sections.join('\n'));
    const start = () => startConfiguredHub(home, config, nodeOptions, program, process.execPath, ioThreads);
    return { config, start };
  };
  const members = await Promise.all(Array.from({ length: nodes }, (_, index) => prepare(index + 1)));
  if (etcd !== undefined)
    await run(process.execPath, [program, 'cluster', 'init', '--config', members[0]!.config]);
  const hubs = await Promise.all(members.map(({ start }) => start()));
  return {
    hubs,
    get pids() {
      return hubs.map(({ pid }) => pid);
    },
    stopNode: (signal) => stopHub(hubs.shift()!, signal),
    async startNode() {
      // The nodes take turns, because a restarted one has no devices.
      const member = members.shift()!;
      members.push(member);
      hubs.push(await member.start());
    },
    async close() {
      await Promise.all(hubs.map((hub) => hub.kill()));
      await etcd?.stop();
    },
  };
}

/** Resolves to whether the hub stopped cleanly. */
async function stopHub(hub: HubProcess, signal: 'SIGTERM' | 'SIGKILL'): Promise<boolean> {
  if (signal === 'SIGKILL') return hub.kill().then(() => false);
  const { code, stdout, stderr } = await hub.stop();
  const failures = `${stdout}${stderr}`.match(/^.*"stop-(incomplete|took-too-long)".*$/gm) ?? [];
  for (const line of failures) process.stderr.write(`${line}\n`);
  return code === 0 && failures.length === 0;
}
