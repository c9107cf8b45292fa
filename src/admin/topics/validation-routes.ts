// The route that reports schema validation per topic. In a cluster, the nodes' counters are added up.
import * as z from 'zod';
import type { Hub, Principal, TopicView } from '../../../protocols/port/index.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageQuery, pageSchema, paginate } from '../http/paging.ts';
import { count, errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const itemSchema = z
  .strictObject({
    topic: z.string(),
    subject: z
      .string()
      .meta({ description: 'With `bindings`, it applies only if `checksUnbound` is present.' }),
    strategy: z.literal('topic-record-name').optional().meta({
      description: 'Present if the subjects `<topic>-<record name>` count too.',
    }),
    bindings: z
      .array(z.strictObject({ mqtt: z.string(), subject: z.string(), message: z.string().optional() }))
      .optional()
      .meta({
        description: 'Present if MQTT topics select the subject.',
      }),
    checksUnbound: z.literal(true).optional().meta({
      description:
        'Present if records that match no binding must match `subject`, once it exists. Otherwise they count as valid.',
    }),
    rejectsTopic: z.string().nullable(),
    valid: count,
    invalid: count,
    unavailable: count.meta({ description: 'Values refused because the registry could not be read.' }),
    kept: count.meta({ description: 'Invalid messages written to the rejects topic.' }),
    notKept: count.meta({ description: 'Invalid messages that the rejects topic did not take.' }),
    lastFailure: z
      .strictObject({
        atMs: count,
        protocol: z.enum(['kafka', 'mqtt', 'http']),
        user: z.string(),
        clientId: z.string().nullable(),
        field: z.string().meta({ description: 'Empty if the failure concerns the whole value.' }),
        message: z.string(),
      })
      .nullable()
      .meta({ description: 'Also null if the caller may not read the topic.' }),
    lastNotKept: z.strictObject({ atMs: count, reason: z.string() }).nullable(),
  })
  .meta({
    id: 'TopicValidation',
    description: "A validated topic. The counters start with each node's process.",
    examples: [
      {
        topic: 'plant',
        subject: 'plant-value',
        rejectsTopic: 'plant-rejects',
        valid: 1200,
        invalid: 0,
        unavailable: 0,
        kept: 0,
        notKept: 0,
        lastFailure: null,
        lastNotKept: null,
      },
    ],
  });

export type TopicValidation = z.output<typeof itemSchema>;

const pageOfItems = pageSchema(itemSchema, 'TopicValidationPage', 'A page of validated topics, by name.');

export function validationRoutes(server: HttpServer, { hub }: AdminTarget): void {
  server.get('/api/v1/validation', {
    config: { role: 'user' },
    schema: {
      operationId: 'listValidatedTopics',
      summary: 'List the topics with schema validation, their counters and their latest failures.',
      tags: ['topics'],
      querystring: pageQuery.extend({
        topic: z.string().max(249).optional().meta({ description: 'Only this topic.' }),
      }),
      response: { 200: pageOfItems, ...errorResponses },
    },
    handler: ({ principal, query }) => {
      const topics = validatedTopics(hub, principal).filter(({ name }) => name === (query.topic ?? name));
      const { items, next } = paginate(topics, ({ name }) => name, query);
      return { items: items.map((topic) => describe(hub, principal, topic)), next };
    },
  });
}

export function validatedTopics({ topics, access }: Hub, principal: Principal): TopicView[] {
  return topics
    .list()
    .filter(({ name, config }) => config.validation && access.allows(principal, 'describe', 'topic', name));
}

function describe({ validation, access }: Hub, principal: Principal, topic: TopicView): TopicValidation {
  const { bindings, checksUnbound, hasRecordSubjects } = topic.config.validation ?? {};
  return {
    topic: topic.name,
    subject: `${topic.name}-value`,
    ...(hasRecordSubjects && { strategy: 'topic-record-name' }),
    ...(bindings && { bindings: bindings.list.map(({ topic: _, ...binding }) => binding) }),
    ...(checksUnbound && { checksUnbound }),
    rejectsTopic: topic.config.validation?.rejectsTopic ?? null,
    ...validation.status(topic),
    // A failure quotes the value and names its writer.
    ...(!access.allows(principal, 'read', 'topic', topic.name) && { lastFailure: null, lastNotKept: null }),
  };
}
