// Sends any request in any version and decodes the full response with this project's codecs, so that every field can be
// compared between brokers.
import type { Fields } from '../../../protocols/kafka/wire/schema.ts';
import type { ApiMessages, KafkaSocket } from '../../helpers/kafka-socket.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';

export type ApiName = Exclude<keyof typeof api, 'legacyProduce'>;

const RESPONSE_TIMEOUT_MS = 20_000;

/** A decoded response, or 'closed' if the broker closed the connection. */
export type BrokerResponse = Readonly<Record<string, unknown>> | 'closed';

export async function call(
  client: KafkaSocket,
  name: ApiName,
  version: number,
  request: Readonly<Record<string, unknown>>,
): Promise<BrokerResponse> {
  // Requests are untyped; the writer rejects values that do not fit the schema.
  const messages = api[name] as unknown as ApiMessages<Fields, Fields>;
  let timer: NodeJS.Timeout | undefined;
  return Promise.race([
    client.request(messages, version, request).catch((error: unknown) => {
      if (client.socket.closed) return 'closed' as const;
      throw error;
    }),
    new Promise<never>((_resolve, reject) => {
      timer = setTimeout(() => reject(new Error(`${name} v${version} timed out`)), RESPONSE_TIMEOUT_MS);
    }),
  ]).finally(() => clearTimeout(timer));
}
