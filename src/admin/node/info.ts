// Routes that describe the node and its listeners.

import * as z from 'zod';
import { ageMs } from '../../../storage/base/wall-time.ts';
import type { HttpServer } from '../http/http-server.ts';
import { pageSchema } from '../http/paging.ts';
import { count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';

const infoSchema = z
  .strictObject({
    version: z.string(),
    clusterId: z.string(),
    nodeId: z.int(),
    startedAtMs: milliseconds,
    uptimeMs: count,
    isDemo: z.literal(true).optional().meta({ description: 'Present if the hub runs with `--demo`.' }),
  })
  .meta({
    id: 'HubInfo',
    description: "The hub's version, identity and uptime.",
    examples: [
      {
        version: '0.13.0',
        clusterId: 'q3Vw2kzbTsGX9SUDJt1ZXA',
        nodeId: 1,
        startedAtMs: 1764000000000,
        uptimeMs: 3600000,
      },
    ],
  });

const listenerSchema = z
  .strictObject({
    name: z.string(),
    protocol: z.string(),
    host: z.string(),
    port: z.int().min(0).max(65_535).meta({ description: 'The bound port.' }),
    connections: count,
    tls: z.boolean(),
    certificateChain: z.string().optional().meta({
      description: 'The certificates that a TLS listener presents, in PEM format, starting with its own.',
    }),
    caCertificate: z.string().optional().meta({
      description:
        'The certificates of the ca.pem beside that chain, if they include its CA. Clients must trust them.',
    }),
  })
  .meta({
    id: 'Listener',
    description: 'A network listener.',
    examples: [
      { name: 'kafka', protocol: 'kafka', host: '127.0.0.1', port: 9092, connections: 3, tls: false },
    ],
  });

export type HubInfo = z.output<typeof infoSchema>;
export type ListenerItem = z.output<typeof listenerSchema>;

const listenerPage = pageSchema(listenerSchema, 'ListenerPage', 'All listeners.');

export function infoRoutes(server: HttpServer, target: AdminTarget, version: string, isDemo: boolean): void {
  const { hub } = target;

  server.get('/api/v1/info', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'getInfo',
      summary: 'Get the version, cluster ID and uptime.',
      tags: ['hub'],
      response: { 200: infoSchema, ...errorResponses },
    },
    handler: () => ({
      version,
      clusterId: hub.cluster.clusterId,
      nodeId: hub.cluster.nodeId,
      startedAtMs: target.startedAtMs,
      // The wall clock can move backwards.
      uptimeMs: Math.max(0, ageMs(hub.clock, target.startedAtMs)),
      ...(isDemo && { isDemo }),
    }),
  });

  server.get('/api/v1/listeners', {
    config: { role: 'viewer' },
    schema: {
      operationId: 'listListeners',
      summary: 'List listeners with their addresses and connection counts.',
      tags: ['hub'],
      response: { 200: listenerPage, ...errorResponses },
    },
    handler: () => ({
      items: target
        .listeners()
        .map(({ name, protocol, host, port, connections, certificateChain, caFile }) => {
          return {
            name,
            protocol,
            host,
            port,
            connections,
            tls: certificateChain !== undefined,
            certificateChain,
            caCertificate: caFile?.hasIssuer ? caFile.pem : undefined,
          };
        }),
      next: null,
    }),
  });
}
