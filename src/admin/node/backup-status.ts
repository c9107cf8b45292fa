// The routes that report each node's continuous backup, and that take a restore point.
import * as z from 'zod';
import { allowsFeature } from '../../../protocols/cluster/feature-level.ts';
import { backupStatusSchema, keptPointSchema } from '../../backup/status.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageSchema } from '../http/paging.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const nodeBackupSchema = z
  .strictObject({ nodeId: z.int(), ...backupStatusSchema.shape })
  .meta({ id: 'NodeBackup', description: "The state of one node's continuous backup." });

export type NodeBackup = z.output<typeof nodeBackupSchema>;

const backupPage = pageSchema(nodeBackupSchema, 'NodeBackupPage', 'All nodes.');

const pointSchema = z
  .strictObject(keptPointSchema.shape)
  .meta({ id: 'RestorePoint', description: 'A restore point that stays for all of `backup.keep`.' });
export type BackupPoint = z.output<typeof pointSchema>;

/** Shorter than the timeouts of the CLI and of common proxies. */
const POINT_DEADLINE_MS = 50_000;

export function backupStatusRoute(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;

  server.get('/api/v1/backups', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'getBackups',
      summary: 'Get the state of continuous backup, and the age of the last restore point.',
      tags: ['hub'],
      response: { 200: backupPage, ...errorResponses },
    },
    handler: ({ principal }) => {
      requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);
      const status = target.continuousBackup?.status();
      if (status === undefined) return { items: [], next: null };
      const { oldestPointTimeMs: _, ...compatible } = status;
      const item = allowsFeature(hub.cluster, 'oldest-point') ? status : compatible;
      return { items: [{ nodeId: hub.cluster.nodeId, ...item }], next: null };
    },
  });

  server.post('/api/v1/backups', {
    config: { role: 'admin', errorCodes: ['conflict'] },
    schema: {
      operationId: 'createRestorePoint',
      summary: 'Take a restore point now, and exempt it from thinning.',
      tags: ['hub'],
      response: { 200: pointSchema, ...errorResponses },
    },
    handler: async ({ principal }) => {
      requireAccess(hub.access, principal, 'alter', 'cluster', hub.cluster.clusterId);
      const outcome = (await target.continuousBackup?.keepPoint(POINT_DEADLINE_MS)) ?? {
        error: 'backups are off',
      };
      if ('error' in outcome)
        throw new AdminError('conflict', `no restore point was taken: ${outcome.error}`);
      return outcome;
    },
  });
}
