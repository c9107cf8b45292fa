// The route that reports each node's continuous backup.
import * as z from 'zod';
import { backupStatusSchema } from '../../backup/status.ts';
import { requireAccess } from '../http/access.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageSchema } from '../http/paging.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const nodeBackupSchema = z
  .strictObject({ nodeId: z.int(), ...backupStatusSchema.shape })
  .meta({ id: 'NodeBackup', description: "The state of one node's continuous backup." });

export type NodeBackup = z.output<typeof nodeBackupSchema>;

const backupPage = pageSchema(nodeBackupSchema, 'NodeBackupPage', 'All nodes.');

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
      return { items: status === undefined ? [] : [{ nodeId: hub.cluster.nodeId, ...status }], next: null };
    },
  });
}
