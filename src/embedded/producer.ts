// Appends an application's records through the same code as the HTTP API.
import type { Hub, Principal, TopicError, TopicView } from '../../protocols/port/index.ts';
import { AdminError } from '../admin/http/errors.ts';
import { type AppendSequence, acceptRecords, appendRecords } from '../admin/records/append.ts';
import type { RecordInput } from '../admin/records/input.ts';
import { topicError } from '../admin/topics/errors.ts';
import { recordsSchema } from './arguments.ts';
import { fromAdminError, PolylogError, parseArgument, type RecordPosition } from './errors.ts';

export class Producer {
  readonly #hub: Hub;
  readonly #principal: Principal;
  /**
   * Topic lookups in progress. Appends to one topic await the same lookup, so none overtakes an earlier append that is
   * creating the topic.
   */
  readonly #lookups = new Map<string, Promise<TopicView | TopicError>>();
  readonly #sequence: AppendSequence = {};

  constructor(hub: Hub, principal: Principal) {
    this.#hub = hub;
    this.#principal = principal;
  }

  async append(topic: string, records: readonly RecordInput[]): Promise<RecordPosition[]> {
    const lookup =
      this.#lookups.get(topic) ?? this.#hub.topics.ensure(topic).finally(() => this.#lookups.delete(topic));
    this.#lookups.set(topic, lookup);
    const view = await lookup;
    if ('error' in view) throw fromAdminError(topicError(view));
    const append = async () =>
      appendRecords(this.#hub, acceptRecords(this.#hub, view, records, this.#principal), this.#sequence);
    const outcomes = await append().catch((error: unknown) => {
      throw error instanceof AdminError ? fromAdminError(error) : error;
    });
    const positions = outcomes.map((outcome) => ('error' in outcome ? undefined : { topic, ...outcome }));
    const failure = outcomes.find((outcome) => 'error' in outcome);
    if (failure !== undefined) throw fromAdminError(failure.error, positions);
    return positions.filter((position) => position !== undefined);
  }
}

export function parseRecords(topic: string, records: unknown): RecordInput[] {
  const parsed = parseArgument('records', recordsSchema, Array.isArray(records) ? records : [records]);
  for (const [index, record] of parsed.entries()) {
    // A record with an offset is a consumed record being copied, so it names its source topic.
    if ((record.topic ?? topic) === topic || record.offset !== undefined) continue;
    const message = `records.${index}.topic: must be "${topic}" or absent. Call produce() once per topic.`;
    throw new PolylogError('invalid_request', message);
  }
  return parsed.map(({ key, value, headers, partition, timestampMs, offset }) => ({
    key,
    value,
    headers: (Array.isArray(headers) ? headers : Object.entries(headers)).map(([name, value]) => ({
      name: Buffer.from(name),
      value,
    })),
    partition,
    isCopy: offset !== undefined,
    timestampMs: timestampMs === -1 ? undefined : timestampMs,
  }));
}
