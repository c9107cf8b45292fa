// The Prometheus endpoints.
import * as z from 'zod';
import type { TopicView } from '../../../protocols/port/index.ts';
import { requireAccess } from '../http/access.ts';
import type { HttpServer } from '../http/http-server.ts';
import { errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireTopic } from '../topics/errors.ts';
import type { LazyMetrics } from './lazy-metrics.ts';

const TOPICS_MAX = 100;
const PROMETHEUS_TEXT = 'text/plain; version=0.0.4; charset=utf-8';

const responses = {
  200: {
    description: 'Prometheus text exposition format 0.0.4.',
    content: { 'text/plain': { schema: z.string() } },
  },
  ...errorResponses,
};

const topicsQuery = z.strictObject({
  topic: z
    .string()
    .max(25_000)
    .transform((names) => [...new Set(names.split(','))])
    .refine((names) => names.length <= TOPICS_MAX, `at most ${TOPICS_MAX} topics`)
    .optional()
    .meta({ description: 'Comma-separated topics. Default: `metrics.detailed_topics`.' }),
});

export function metricsRoutes(server: HttpServer, target: AdminTarget, metrics: LazyMetrics): void {
  const { hub } = target;
  const isOpen = (): boolean => target.config.publicMetrics === true;

  server.get('/metrics', {
    config: { role: 'viewer', isOpen },
    schema: {
      operationId: 'getMetrics',
      summary: 'Get hub and process metrics.',
      tags: ['metrics'],
      response: responses,
    },
    handler: async (_, reply) => {
      reply.type(PROMETHEUS_TEXT);
      return (await metrics.get()).text();
    },
  });

  server.get('/metrics/detailed', {
    config: { role: 'viewer', isOpen, errorCodes: ['not_found'] },
    schema: {
      operationId: 'getDetailedMetrics',
      summary: 'Get per-partition metrics for selected topics.',
      tags: ['metrics'],
      querystring: topicsQuery,
      response: responses,
    },
    handler: async (request, reply) => {
      const { query, principal } = request;
      const requestedTopics = query.topic?.map((name) => {
        if (!isOpen()) requireAccess(hub.access, principal, 'describe', 'topic', name);
        return requireTopic(hub.topics, name);
      });
      const topics = requestedTopics ?? metrics.detailedTopics.flatMap((name) => hub.topics.get(name) ?? []);
      const visibleTopics = topics.filter(
        ({ name }: TopicView) => isOpen() || hub.access.allows(principal, 'describe', 'topic', name),
      );
      reply.type(PROMETHEUS_TEXT);
      return (await metrics.get()).detailedText(visibleTopics);
    },
  });
}
