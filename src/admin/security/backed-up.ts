// Answers a change of users, tokens or rules only once the backup target has it, or says that the target lacks it.
import type { FastifyRequest, onSendAsyncHookHandler, RouteOptions } from 'fastify';
import { BACKED_UP_HEADER } from '../http/backed-up-header.ts';
import type { AdminTarget } from '../http/target.ts';

/** Assignments and erasures report the outcome in their bodies. */
const LOGIN_ROUTES = /^\/api\/v1\/(?:users|access\/rules|device-logins::(?!check|assign|erase|confirm))/;
/** A request that adds this many devices does not wait, because an upload for each would slow a large import down. */
const BULK_DEVICES_MIN = 100;

export function awaitLedger(route: RouteOptions, target: AdminTarget): void {
  if (!LOGIN_ROUTES.test(route.url) || ['GET', 'HEAD'].includes(String(route.method))) return;
  const onSend: onSendAsyncHookHandler = async (request, reply, payload) => {
    if (reply.statusCode >= 300 || isBulkAddition(request)) return payload;
    if ((await target.continuousBackup?.storeLedger()) === false) reply.header(BACKED_UP_HEADER, 'false');
    return payload;
  };
  route.onSend = [route.onSend ?? [], onSend].flat();
}

function isBulkAddition({ routeOptions, body }: FastifyRequest): boolean {
  if (!routeOptions.url?.endsWith(':add')) return false;
  return (body as { devices: readonly unknown[] }).devices.length >= BULK_DEVICES_MIN;
}
