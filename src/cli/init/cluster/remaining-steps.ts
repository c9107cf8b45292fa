// The steps that `polylog init --cluster` prints.
import { isIP } from 'node:net';
import { CLUSTER_PORTS, directoryNameOf, MACHINES_DIRECTORY, MANUAL_PAGE } from './layout.ts';
import type { ClusterPlan } from './node-config.ts';

/** @param dataDirectory `server.data_dir` of the single node; undefined for a new fleet */
export function remainingSteps(
  { machines, publicHost }: ClusterPlan,
  dataDirectory: string | undefined,
): string {
  const create =
    'cd /var/lib/polylog && runuser -u polylog -- polylog cluster init --config /etc/polylog/polylog.toml';
  const steps = [
    [
      'Install Polylog, etcd, polylog.service and polylog-etcd.service on each machine.',
      `Open the ports ${Object.values(CLUSTER_PORTS).join(', ')} between the machines.`,
    ],
    [
      "Copy each machine's directory to /etc/polylog on that machine. Keep the fleet's directory elsewhere.",
      ...(dataDirectory === undefined
        ? []
        : [
            `On ${machines[0]}, keep the hub's present polylog.toml until you convert its data, so that the hub can restart.`,
          ]),
    ],
    [
      'On each machine, start etcd:',
      '  chgrp -R polylog /etc/polylog && chmod -R g+rX /etc/polylog',
      '  systemctl enable --now polylog-etcd',
    ],
    dataDirectory === undefined
      ? [`On ${machines[0]}, create the cluster:`, `  ${create}`]
      : [
          `On ${machines[0]}, stop the hub, and keep a copy of its data directory.`,
          "If the data is in the fleet's directory, copy it to /var/lib/polylog, for the user polylog.",
          `Install the polylog.toml of ${MACHINES_DIRECTORY}/${directoryNameOf(machines[0]!)}. Then convert the data, or omit --from if the hub has never run:`,
          `  ${create} --from ${shellWord(dataDirectory)}`,
        ],
    ['On each machine, start the hub:', '  systemctl enable --now polylog'],
    [
      `Wait until \`polylog cluster status\` shows ${machines.length} live nodes and no under-replicated partition.`,
    ],
    [
      isIP(publicHost) !== 0 || machines.includes(publicHost)
        ? `Devices connect to ${publicHost}, which is one machine. For a failover, see docs/cluster/load-balancer.md.`
        : `In DNS, give ${publicHost} the addresses of all machines.`,
    ],
  ];
  const list = steps.map((lines, index) => `  ${index + 1}. ${lines.join('\n     ')}\n`).join('');
  return `Remaining steps, which ${MANUAL_PAGE} gives in full:\n${list}`;
}

function shellWord(text: string): string {
  return /^[\w./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
