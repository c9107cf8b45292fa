// The connections to the Kafka cluster that is being imported, with its leaders and retries.
import { setTimeout as delay } from 'node:timers/promises';
import type { ConnectionOptions } from 'node:tls';
import { type ClientApi, ClientConnection, type SaslLogin } from '../../protocols/kafka/client/connection.ts';
import type { MessageValue } from '../../protocols/kafka/wire/message.ts';
import type { Fields, StructInput, StructValue } from '../../protocols/kafka/wire/schema.ts';
import { type Address, formatAddress } from '../config/address.ts';
import { BATCH_BYTES_MAX } from '../hub/limits.ts';
import { ImportError } from './errors.ts';
import { API_VERSIONS, METADATA } from './requests.ts';

const CONNECT_TIMEOUT_MS = 10_000;
const REQUEST_TIMEOUT_MS = 60_000;
/** Long enough for Kafka to replace a failed leader. */
const RETRY_MS = 30_000;
const RETRY_DELAY_MS = 250;

export interface SourceOptions {
  readonly brokers: readonly Address[];
  readonly tls?: ConnectionOptions | undefined;
  readonly login?: SaslLogin | undefined;
}

type Metadata = MessageValue<typeof METADATA.response>;

interface BrokerConnection {
  readonly client: ClientConnection;
  /** Resolves after the login. */
  readonly versions: Promise<MessageValue<typeof API_VERSIONS.response>>;
}

export class KafkaSource {
  brokers: Metadata['brokers'] = [];
  topics: Metadata['topics'] = [];
  readonly #options: SourceOptions;
  readonly #connections = new Map<string, BrokerConnection>();
  readonly #closed = new AbortController();
  #leaderIds = new Map<string, Map<number, number>>();
  /** The broker that sent the current metadata. */
  #contact: Address | undefined;

  constructor(options: SourceOptions) {
    this.#options = options;
  }

  /** Aborted by {@link close}. */
  get signal(): AbortSignal {
    return this.#closed.signal;
  }

  /** Reads the brokers, topics and leaders from the first broker that responds. */
  async refresh(): Promise<void> {
    let failure: unknown;
    for (const address of [this.#contact ?? [], this.#options.brokers, this.brokers].flat()) {
      try {
        const request = { topics: null, allowAutoTopicCreation: false };
        ({ brokers: this.brokers, topics: this.topics } = await this.request(METADATA, request, address));
        this.#contact = address;
        this.#leaderIds = new Map(
          this.topics.map(({ name, partitions }) => [
            name ?? '',
            new Map(partitions.map(({ partitionIndex, leaderId }) => [partitionIndex, leaderId])),
          ]),
        );
        return;
      } catch (error) {
        if (!isRetriable(error)) throw error;
        failure ??= error;
      }
    }
    throw failure;
  }

  leaderOf(topic: string, partition: number): Address {
    const leaderId = this.#leaderIds.get(topic)?.get(partition);
    const leader = this.brokers.find(({ nodeId }) => nodeId === leaderId);
    if (leader !== undefined) return leader;
    throw new ImportError('unavailable', `Partition ${topic}:${partition} has no leader. Start all brokers.`);
  }

  /** Repeats `attempt` with new metadata while a broker, leader or coordinator is unavailable. */
  async retrying<Result>(attempt: () => Promise<Result>): Promise<Result> {
    let deadlineMs: number | undefined;
    for (;;) {
      try {
        if (deadlineMs !== undefined) await this.refresh();
        return await attempt();
      } catch (error) {
        deadlineMs ??= performance.now() + RETRY_MS;
        if (!isRetriable(error) || performance.now() >= deadlineMs) throw error;
      }
      await this.wait(RETRY_DELAY_MS);
    }
  }

  wait(delayMs: number): Promise<void> {
    return delay(delayMs, undefined, { signal: this.signal });
  }

  async request<Request extends Fields, Response extends Fields>(
    api: ClientApi<Request, Response>,
    body: StructInput<Request>,
    address = this.#contact!,
  ): Promise<StructValue<Response>> {
    this.signal.throwIfAborted();
    const name = formatAddress(address);
    if (!this.#connections.get(name)?.client.isOpen) this.#connections.set(name, this.#connect(address));
    const { client, versions } = this.#connections.get(name)!;
    const timer = setTimeout(() => client.close(new Error('the request timed out')), REQUEST_TIMEOUT_MS);
    try {
      const range = (await versions).apiKeys.find(({ apiKey }) => apiKey === api.key);
      if (range === undefined || api.version < range.minVersion || api.version > range.maxVersion)
        throw new ImportError(
          'unsupported',
          `Broker ${name} lacks version ${api.version} of ${api.request.name}. The import needs Kafka 2.6 or later.`,
        );
      return await client.request(api, body);
    } catch (cause) {
      if (cause instanceof ImportError) throw cause;
      client.close();
      throw new ImportError('unreachable', `Cannot read from broker ${name}`, { cause });
    } finally {
      clearTimeout(timer);
    }
  }

  /** Fails all current and later requests. */
  close(): void {
    this.#closed.abort();
    for (const { client } of this.#connections.values()) client.close();
  }

  #connect({ host, port }: Address): BrokerConnection {
    const client = new ClientConnection({
      host,
      port,
      tls: this.#options.tls,
      clientId: 'polylog-import',
      connectTimeoutMs: CONNECT_TIMEOUT_MS,
      responseBytesMax: BATCH_BYTES_MAX,
      hints: { address: 'name a Kafka listener, with --tls if it uses TLS', mechanism: 'Set --mechanism.' },
    });
    return { client, versions: this.#open(client) };
  }

  async #open(client: ClientConnection): BrokerConnection['versions'] {
    await client.connected;
    const versions = await client.request(API_VERSIONS, {});
    const { login } = this.#options;
    // A listener without SASL is accepted, because POLYLOG_USER may be meant for the hub.
    if (login !== undefined)
      await client.logIn(login).catch((error: Error) => {
        throw client.isOpen ? new ImportError('failed', error.message) : error;
      });
    return versions;
  }
}

function isRetriable(error: unknown): boolean {
  return error instanceof ImportError && (error.code === 'unreachable' || error.code === 'unavailable');
}
