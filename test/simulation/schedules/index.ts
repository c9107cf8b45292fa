// Targeted schedules, for interleavings that random histories rarely reach.

import { CATALOG_SCHEDULES } from './catalog.ts';
import { COLD_START_SCHEDULES } from './cold-start.ts';
import { CONTROLLER_SCHEDULES } from './controller.ts';
import { COORDINATOR_SCHEDULES } from './coordinators.ts';
import { DATA_LOSS_SCHEDULES } from './data-loss.ts';
import { ISOLATION_SCHEDULES } from './isolation.ts';
import { MQTT_SCHEDULES } from './mqtt.ts';
import { QUEUE_SCHEDULES } from './queues.ts';
import { REPAIR_SCHEDULES } from './repair.ts';
import { REPLICATION_SCHEDULES } from './replication.ts';
import { RESPONSE_SCHEDULES } from './responses.ts';
import { RETENTION_SCHEDULES } from './retention.ts';
import { SICK_NODE_SCHEDULES } from './sick-nodes.ts';
import type { Schedule } from './steps.ts';
import { UNVERIFIED_LOG_SCHEDULES } from './unverified-logs.ts';

export const SCHEDULES: Readonly<Record<string, Schedule>> = {
  ...REPLICATION_SCHEDULES,
  ...DATA_LOSS_SCHEDULES,
  ...UNVERIFIED_LOG_SCHEDULES,
  ...REPAIR_SCHEDULES,
  ...RETENTION_SCHEDULES,
  ...CONTROLLER_SCHEDULES,
  ...SICK_NODE_SCHEDULES,
  ...CATALOG_SCHEDULES,
  ...RESPONSE_SCHEDULES,
  ...COORDINATOR_SCHEDULES,
  ...QUEUE_SCHEDULES,
  ...MQTT_SCHEDULES,
  ...COLD_START_SCHEDULES,
  ...ISOLATION_SCHEDULES,
};
