// Runs the offline commands against a test cluster.
import type { OfflineContext } from '../../../../src/cluster/offline/offline-context.ts';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '../../../../src/hub/clock.ts';
import { connectMetadata } from '../../../../src/lifecycle/cluster-member.ts';
import { nodeFileSystem } from '../../../../storage/index.ts';
import type { TestCluster } from '../../../helpers/cluster.ts';
import { recordingLogger } from '../../../helpers/hub.ts';

export const MQTT_LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';

export const INTERRUPTED = new Error('interrupted');

/** @param interruptAt throws {@link INTERRUPTED} at this point, counting one before and one after each write to etcd */
export async function offline<Result>(
  cluster: TestCluster,
  nodeId: number,
  run: (context: OfflineContext) => Promise<Result>,
  interruptAt = -1,
): Promise<Result> {
  const config = cluster.configOf(nodeId);
  const environment = {
    clock: SYSTEM_CLOCK,
    random: SYSTEM_RANDOM,
    log: recordingLogger([]),
    fileSystem: nodeFileSystem,
  };
  const metadata = await connectMetadata(config.cluster, environment, cluster.etcd.connect());
  const transact = metadata.transact.bind(metadata);
  let point = 0;
  metadata.transact = async (transaction) => {
    if (point++ === interruptAt) throw INTERRUPTED;
    const result = await transact(transaction);
    if (point++ === interruptAt) throw INTERRUPTED;
    return result;
  };
  return run({ ...environment, config, metadata }).finally(() => metadata.close());
}
