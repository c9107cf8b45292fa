// The route that streams a backup to the caller.
import { PassThrough } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import * as z from 'zod';
import { StorageError } from '../../../storage/index.ts';
import { BackupError } from '../../backup/format.ts';
import type { HttpAuthenticator } from '../auth/authenticator.ts';
import { isStillAdmitted } from '../auth/guard.ts';
import { AdminError } from '../http/errors.ts';
import { type HttpServer, sendStream } from '../http/http-server.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const CONTENT_TYPE = 'application/x-tar';
/** A client that stops reading would otherwise hold deleted segments and block later backups. */
const STALL_TIMEOUT_MS = 60_000;

export function backupRoute(server: HttpServer, target: AdminTarget, auth: HttpAuthenticator): void {
  let activeOutput: PassThrough | undefined;
  server.addHook('preClose', async () => void activeOutput?.destroy(new Error('the listener is closing')));

  server.post('/api/v1/backup', {
    config: { role: 'admin', errorCodes: ['conflict', 'storage'] },
    schema: {
      operationId: 'createBackup',
      summary: 'Download a consistent backup of the node, or of its whole cluster.',
      tags: ['hub'],
      response: {
        200: {
          description:
            'A tar archive for `polylog restore`. A failure during the transfer closes the connection.',
          content: { [CONTENT_TYPE]: { schema: z.string().meta({ format: 'binary' }) } },
        },
        ...errorResponses,
      },
    },
    handler: async (request, reply) => {
      const { hub, backups } = target;
      if (backups === undefined) {
        throw new AdminError('conflict', 'a cluster member cannot be backed up on its own', {
          hint: 'see docs/operations/backup.md for the cluster procedure',
        });
      }
      const user = request.principal.name;
      const output = new PassThrough();
      let bytes = 0;
      let isStreaming = false;

      async function* supervise(archive: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
        for await (const chunk of archive) {
          if (auth.isEnforced && !(isStillAdmitted(auth, request) && hub.users.get(user)?.role === 'admin'))
            throw new Error('the caller is no longer authorized');
          const timer = hub.clock.setTimer(STALL_TIMEOUT_MS, () =>
            output.destroy(new Error('the client stopped reading')),
          );
          try {
            yield chunk;
          } finally {
            timer.cancel();
          }
          bytes += chunk.length;
        }
      }

      try {
        await backups.run(async (archive, signal) => {
          if (reply.raw.destroyed) throw new AdminError('request_timeout', 'the client has disconnected');
          hub.log.info('backup-started', { user });
          isStreaming = true;
          activeOutput = output;
          output.on('error', () => {}); // reported by the pipeline
          reply.raw.once('close', () => output.destroy());
          sendStream(reply, CONTENT_TYPE, output);
          await pipeline(supervise(archive), output, { signal, end: false }).finally(() => {
            activeOutput = undefined;
          });
        });
        hub.log.info('backup-completed', { user, bytes });
        // The response ends after the snapshot is released, so that the client can start another backup at once.
        output.end();
      } catch (error) {
        hub.log.warn('backup-failed', { user, bytes, error });
        if (!isStreaming) throw toRejection(error);
        reply.raw.destroy();
      }
      return reply;
    },
  });
}

function toRejection(error: unknown): unknown {
  if (error instanceof BackupError) return new AdminError('conflict', error.message);
  return error instanceof StorageError ? new AdminError('storage', error.message, { cause: error }) : error;
}
