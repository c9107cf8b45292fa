// Opens the decoder of a request.
import type { FastifyRequest } from 'fastify';
import { resourceOwner } from '../../../protocols/access/owners.ts';
import type { RecordCursor } from '../../../protocols/port/index.ts';
import { memoryOf } from '../http/request-memory.ts';
import type { AdminTarget } from '../http/target.ts';
import type { DecodedForm, Decoder } from './decoding.ts';
import { RecordDecoder } from './record-decoder.ts';

/** Returns undefined unless the request has the `decode` parameter. */
export async function openDecoder(
  target: AdminTarget,
  request: Pick<FastifyRequest, 'raw' | 'principal'>,
  topic: string,
  query: { readonly decode?: DecodedForm | undefined; readonly valueBytesMax?: number | undefined },
): Promise<Decoder | undefined> {
  if (query.decode === undefined) return undefined;
  const { hub } = target;
  const { principal } = request;
  const memory = memoryOf(request);
  const topicOf = (cursor: RecordCursor): string => {
    const { by, messageTopic } = hub.mapping.topicOf(cursor, topic);
    // A connector keys Sparkplug messages by their MQTT topic, whatever the Kafka topic.
    return by === 'name' && cursor.keyStart >= 0
      ? cursor.bytes.toString('utf8', cursor.keyStart, cursor.keyEnd)
      : messageTopic;
  };
  const values = await hub.schemas.openDecoder({
    topic,
    principal,
    owner: resourceOwner(hub.access, principal),
    isExact: false,
    onHeld: (bytes) => memory.hold('decoding', bytes),
  });
  return new RecordDecoder({ values, form: query.decode, valueBytesMax: query.valueBytesMax, topicOf });
}
