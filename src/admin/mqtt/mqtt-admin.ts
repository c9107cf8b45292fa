// Schemas and helpers shared by the MQTT routes.
import * as z from 'zod';
import type {
  MessagingDirectory,
  NamePage,
  NameQuery,
  Principal,
  RetainedPage,
  RetainedQuery,
  SubscriptionView,
} from '../../../protocols/port/index.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import { nameQuery, nextCursor, type Page, type PageQuery } from '../http/paging.ts';
import { count } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

/** @throws AdminError if the caller is not authorized or the MQTT front end is not running */
export function requireMqttAdmin(
  target: AdminTarget,
  principal: Principal,
  operation: 'describe' | 'alter-configs',
): MessagingDirectory {
  requireAccess(target.hub.access, principal, operation, 'cluster', target.hub.cluster.clusterId);
  return requireMessaging(target);
}

/** @throws AdminError if the MQTT front end is not running */
export function requireMessaging({ messaging }: AdminTarget): MessagingDirectory {
  if (messaging !== undefined) return messaging;
  throw new AdminError('not_found', 'this hub has no MQTT listener', {
    hint: 'add a [[listener]] with protocol = "mqtt"',
  });
}

/** @throws AdminError not_ready while a leader of the retained table is changing, otherwise storage */
export function findRetained({ retained }: MessagingDirectory, query: RetainedQuery): Promise<RetainedPage> {
  return retained.find(query).catch((cause: Error & { readonly code?: string }) => {
    throw cause.code === 'closed'
      ? new AdminError('not_ready', 'retained messages have no available leader', { hint: 'retry', cause })
      : new AdminError('storage', 'retained messages cannot be read', { cause });
  });
}

export const clientParams = z.strictObject({
  client: z.string().max(65_535).meta({ description: 'The client identifier, percent-encoded.' }),
});

export const subscriptionSchema = z
  .strictObject({
    clientId: z.string(),
    connected: z.boolean(),
    filter: z.string(),
    qos: z.int().min(0).max(2),
    noLocal: z.boolean(),
    retainAsPublished: z.boolean(),
    identifier: count.nullable().meta({ description: 'Subscription identifier; null = none.' }),
    share: z.string().nullable().meta({ description: 'Group name of a shared subscription.' }),
  })
  .meta({
    id: 'MqttSubscription',
    description: 'A subscription.',
    examples: [
      {
        clientId: 'boiler-7',
        connected: true,
        filter: 'plant/7/#',
        qos: 1,
        noLocal: false,
        retainAsPublished: false,
        identifier: null,
        share: null,
      },
    ],
  });

export function subscriptionItem(view: SubscriptionView): z.output<typeof subscriptionSchema> {
  const { clientId, connected, filter, qos, noLocal, retainAsPublished, identifier, share } = view;
  return {
    clientId,
    connected,
    filter,
    qos,
    noLocal,
    retainAsPublished,
    identifier: identifier === 0 ? null : identifier,
    share: share ?? null,
  };
}

/** Converts Infinity, which JSON cannot represent, to null. */
export function finiteOrNull(value: number): number | null {
  return Number.isFinite(value) ? value : null;
}

interface ViewSource<View> {
  ids(query: NameQuery): NamePage;
  get(clientId: string): View | undefined;
}

/** Returns a page of clients or sessions, building views only for that page. */
export function pageOfViews<View, Item>(
  source: ViewSource<View>,
  query: PageQuery,
  toItem: (view: View) => Item,
): Page<Item> {
  const page = source.ids(nameQuery(query));
  const views = page.names.flatMap((clientId) => source.get(clientId) ?? []);
  return { items: views.map(toItem), next: nextCursor(page) };
}
