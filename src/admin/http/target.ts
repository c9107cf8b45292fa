// The admin API's view of a running broker.

import type {
  CertificateView,
  GroupAdmin,
  Hub,
  ListenerView,
  MessagingDirectory,
  MetricSink,
  SinkAdmin,
  TransactionAdmin,
} from '../../../protocols/port/index.ts';
import type { CompactionFailure, MergeFailure, ScrubStatus, StoreCounters } from '../../../storage/index.ts';
import type { Backups } from '../../backup/backups.ts';
import type { ContinuousBackup } from '../../backup/continuous.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import type { ErasureService } from '../../erasure/service.ts';
import type { Backlogs } from '../../hub/backlogs/backlogs.ts';
import type { Recovery } from '../../lifecycle/recovery.ts';

export interface AdminTarget {
  readonly hub: Hub;
  readonly config: Pick<BrokerConfig, 'detailedTopics' | 'publicMetrics' | 'history'>;
  readonly recovery: Pick<Recovery, 'durationMs' | 'recoveredBytes'>;
  readonly storeCounters: Readonly<StoreCounters>;
  readonly startedAtMs: number;
  readonly backlogs?: Pick<Backlogs, 'list' | 'forwarders'> | undefined;
  readonly erasures?: ErasureService | undefined;
  readonly backups?: Backups | undefined;
  readonly continuousBackup?: Pick<ContinuousBackup, 'status' | 'keepPoint' | 'storeLedger'> | undefined;
  readonly groups: GroupAdmin;
  readonly transactions: TransactionAdmin;
  /** Undefined if the MQTT front end is not running. */
  readonly messaging?: MessagingDirectory | undefined;
  /** Undefined until a sink is configured. */
  readonly sinks?: SinkAdmin | undefined;
  /** Adds the front ends' metrics. */
  collect(sink: MetricSink): void;
  /** Lists all listeners, including those of the admin API. */
  listeners(): readonly ListenerView[];
  /** The listeners' certificates, including that of a cluster's peer listener. */
  certificates(): readonly CertificateView[];
  scrubStatus(): ScrubStatus;
  compactionFailures(): readonly CompactionFailure[];
  mergeFailures(): readonly MergeFailure[];
  /** Returns the reasons why the hub is not ready, if any. */
  ready(): readonly string[];
}
