// Routes that give devices to customers.
import * as z from 'zod';
import { customerNameProblem } from '../../../protocols/access/customers.ts';
import { partialSchema } from '../devices/erasure-routes.ts';
import type { HttpServer } from '../http/http-server.ts';
import { refreshAllNodes } from '../http/nodes.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { batchRoute, confirmedBatchRoute, namesSchema, requireLogins } from '../security/device-logins.ts';
import { requireSuccess } from '../security/errors.ts';
import { watchFirstUse } from '../security/first-customer.ts';
import { assignDevices } from './assign.ts';

const customerName = z.string().superRefine((name, context) => {
  const message = customerNameProblem(name);
  if (message !== undefined) context.addIssue({ code: 'custom', message });
});

const assignmentSchema = z
  .strictObject({
    ...namesSchema.shape,
    customer: customerName.nullable().meta({ description: 'Null leaves the devices without a customer.' }),
    history: z.enum(['keep', 'erase']).optional().meta({
      description:
        '`keep` lets the customer see earlier messages, and `erase` starts their erasure. Without it, a device that has any is refused.',
    }),
    partial: partialSchema,
  })
  .meta({ id: 'DeviceAssignment', description: 'The devices and their new customer.' });

const confirmationSchema = z
  .strictObject({ wasConfirmed: z.boolean().meta({ description: 'True if there was nothing to confirm.' }) })
  .meta({ id: 'AssignmentConfirmation', description: 'Rules with `{device}` now follow the assignments.' });
export type MovesConfirmation = z.output<typeof confirmationSchema>;

export function customerRoutes(server: HttpServer, target: AdminTarget): void {
  const { hub } = target;

  server.post('/api/v1/device-logins::assign', {
    ...confirmedBatchRoute(
      batchRoute(
        'assignDevices',
        "Give devices to a customer. Leaving a customer cancels a device's waiting, delayed and retained commands.",
        assignmentSchema,
      ),
      'records to erase',
    ),
    handler: async ({ principal: actor, body, query }) => {
      const { customers } = requireLogins(target);
      const firstUseWarning = watchFirstUse(hub);
      const results = await assignDevices(target, customers, {
        actor,
        names: body.devices.map(({ name }) => name),
        customer: body.customer ?? undefined,
        history: body.history,
        isPartial: body.partial,
        confirmed: query.confirmed,
      });
      return {
        results,
        warning: firstUseWarning(),
        isBackedUp: await target.continuousBackup?.storeLedger(),
      };
    },
  });

  server.post('/api/v1/device-logins::confirm-assignments', {
    config: { role: 'admin', isSelfAudited: true, errorCodes: ['conflict', 'storage'] },
    schema: {
      operationId: 'confirmDeviceAssignments',
      summary: 'Confirm that every device has the right customer, after a restore that could not check that.',
      tags: ['users'],
      response: { 200: confirmationSchema, ...errorResponses },
    },
    handler: async ({ principal }) => {
      const { customers } = requireLogins(target);
      const wasConfirmed = customers.isConfirmed;
      requireSuccess(await customers.confirm(principal));
      await Promise.all([refreshAllNodes(hub), target.continuousBackup?.storeLedger()]);
      return { wasConfirmed };
    },
  });
}
