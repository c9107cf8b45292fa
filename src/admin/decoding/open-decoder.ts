// Loads the decoders on first use.
import type { FastifyRequest } from 'fastify';
import type { RequestLimits } from '../http/request-limits.ts';
import { memoryOf } from '../http/request-memory.ts';
import type { AdminTarget } from '../http/target.ts';
import type { DecodedForm, Decoder } from './decoding.ts';

/** Returns undefined unless the request has the `decode` parameter. */
export async function openDecoder(
  target: AdminTarget,
  limits: RequestLimits,
  request: Pick<FastifyRequest, 'raw' | 'principal'>,
  topic: string,
  query: { readonly decode?: DecodedForm | undefined; readonly valueBytesMax?: number | undefined },
): Promise<Decoder | undefined> {
  if (query.decode === undefined) return undefined;
  const { RecordDecoder } = await import('./record-decoder.ts');
  const memory = memoryOf(request);
  return new RecordDecoder({
    target,
    topic,
    principal: request.principal,
    form: query.decode,
    valueBytesMax: query.valueBytesMax,
    turns: limits.decodingTurns,
    onHeld: (bytes) => memory.hold('decoding', bytes),
  });
}
