// The route that serves the OpenAPI document.
import * as z from 'zod';
import type { HttpServer } from '../http/http-server.ts';
import { errorResponses } from '../http/schemas.ts';
import type { OpenApiDocument } from './document.ts';

const documentSchema = z
  .looseObject({ openapi: z.string() })
  .meta({ id: 'OpenApiDocument', description: 'An OpenAPI 3.1 document.' });

export function openApiRoute(
  server: HttpServer,
  version: string,
  addRoutes: (server: HttpServer) => void,
): void {
  let document: Promise<OpenApiDocument> | undefined;

  server.get('/api/v1/openapi.json', {
    config: { role: 'user' },
    schema: {
      operationId: 'getOpenApi',
      summary: 'Get this OpenAPI document.',
      tags: ['hub'],
      response: { 200: documentSchema, ...errorResponses },
    },
    handler: async () => {
      document ??= import('./document.ts').then(({ openApiDocument }) => openApiDocument(version, addRoutes));
      return { ...(await document) };
    },
  });
}
