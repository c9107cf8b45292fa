// Archives and continuous backup as a service.
import { ContinuousBackup, LAST_POINT_MS } from '../backup/continuous.ts';
import { outputNames } from '../backup/outputs.ts';
import { localDirectoriesOf } from '../config/broker-config.ts';
import type { CreatedService, ServiceContext } from './service-definition.ts';

/** Time to abandon an upload that has missed its deadline. */
const ABORT_MS = 500;

export function createBackupService({ hub, node, config: initial }: ServiceContext): CreatedService {
  const { backups, openPointSource, isTrial = false } = node;
  const { clock, random, log } = hub;
  let config = initial;
  backups.outputs = outputNames(config);
  const continuous = new ContinuousBackup({
    openSource: openPointSource,
    clusterId: hub.cluster.clusterId,
    nodeId: hub.cluster.nodeId,
    isTrial,
    metaStore: node.metaStore,
    clock,
    random,
    log,
    memory: hub.memory,
    outputNames: () => backups.outputs,
    localDirectories: () => localDirectoriesOf(config),
  });
  hub.topics.beforeDeletion = (topic) => continuous.keepPointBefore(`topic "${topic}" was deleted`);
  return {
    service: {
      start: () => continuous.prepare(config.backup)(),
      collect: (sink) => continuous.collect(sink),
      close: () => continuous.keepPointBefore('the stop').then(() => continuous.close()),
    },
    admins: { backups, continuousBackup: continuous },
    prepare: (next) => continuous.prepare(next.backup),
    reconfigure: (next) => {
      config = next;
      backups.outputs = outputNames(next);
    },
    // A single node's last point follows its last write. A cluster's needs every leader, and all nodes may be stopping.
    closesAfter: config.cluster === undefined ? 'admin' : 'request',
    extraCloseMs: () => (continuous.isOn ? LAST_POINT_MS + ABORT_MS : 0),
  };
}
