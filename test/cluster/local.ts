// `npm run cluster`: runs etcd and three nodes on loopback until interrupted.
import { addressOf } from '../helpers/ports.ts';
import { ProcessCluster } from './harness/process-cluster.ts';

let cluster: ProcessCluster | undefined;
let isStopping = false;

async function stop(): Promise<void> {
  if (isStopping) return;
  isStopping = true;
  await cluster?.stop();
  process.exit(0);
}

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, stop);

try {
  cluster = await ProcessCluster.start({ etcdMembers: 1 });
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exit(1);
}

const nodeLines = cluster.hubs.map(
  (hub) =>
    `node ${hub.nodeId}  kafka ${hub.address('kafka')}  dashboard http://${hub.address('http')}/  pid ${hub.process.pid}`,
);
process.stdout.write(`${nodeLines.join('\n')}
etcd    ${addressOf(cluster.etcd.members[0]!.port)}

Bootstrap servers: ${cluster.bootstrap}
Configuration, data and logs: ${cluster.directory}
Press Ctrl-C to stop the cluster and delete its data.
`);
