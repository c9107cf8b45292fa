// Configures fastify to validate and serialize with zod.
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Readable } from 'node:stream';
import type { FastifyBaseLogger, FastifyInstance, FastifyServerOptions, RawServerDefault } from 'fastify';
import { serializerCompiler, validatorCompiler, type ZodTypeProvider } from 'fastify-type-provider-zod';

export type HttpServer = FastifyInstance<
  RawServerDefault,
  IncomingMessage,
  ServerResponse,
  FastifyBaseLogger,
  ZodTypeProvider
>;

/** Skips raw bodies: their handler validates them, and their schema only documents them. */
const compileValidator: typeof validatorCompiler = (route) => {
  const check = validatorCompiler(route);
  return (data) => (Buffer.isBuffer(data) ? { value: data } : check(data));
};

interface StreamReply {
  type(contentType: string): unknown;
  send(payload: never): unknown;
}

/** Sends a stream or buffer, bypassing the response schema. */
export function sendStream<Reply extends StreamReply>(
  reply: Reply,
  type: string,
  body: Readable | Buffer,
): Reply {
  reply.type(type);
  // fastify infers the payload type from the schema, which describes the parsed content.
  reply.send(body as never);
  return reply;
}

type SchemaController = NonNullable<FastifyServerOptions['schemaController']>;

/**
 * fastify options that select zod. They also stop fastify from importing its own schema compilers, which would take a
 * fifth of the startup time.
 */
export const compileWithZod = {
  schemaController: {
    // fastify's type allows only its JSON Schema compilers.
    compilersFactory: {
      buildValidator: () => compileValidator,
      buildSerializer: () => serializerCompiler,
    } as unknown as NonNullable<SchemaController['compilersFactory']>,
  },
};
