// POSTs records to an HTTP endpoint, at least once.
import { createHmac } from 'node:crypto';
import http, { type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http';
import https from 'node:https';
import { isIP } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import { connectAttempts } from '../../../../protocols/net/connect-attempts.ts';
import { readClientTlsFiles } from '../../../../protocols/net/tls-files.ts';
import type { Clock, HttpTarget } from '../../../../protocols/port/index.ts';
import { systemTimeMs } from '../../../../storage/base/wall-time.ts';
import {
  type PartitionWriter,
  RecordRejected,
  type SinkBatch,
  type SinkRecord,
  type SinkWriter,
  type SourcePartition,
  TargetOutage,
  TooLarge,
  type WriterContext,
} from '../writer.ts';
import { describeFailure } from './connection-pool.ts';

interface Response {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  /** The start of the body. */
  readonly text: string;
}

const CONTENT_TOO_LARGE = 413;
/** The statuses that blame the body. */
const REJECTIONS = [400, CONTENT_TOO_LARGE, 422];
const CONTENT_TYPES = {
  json: 'application/json',
  ndjson: 'application/x-ndjson',
  raw: 'application/octet-stream',
};
/** The connection is closed instead of reading a longer response. */
const RESPONSE_BYTES_MAX = 64 * 1024;
/** Below the 5 s after which many servers close an idle connection. */
const IDLE_CONNECTION_MS = 4000;
/** Longer keys and MQTT topics are omitted, because servers limit the size of headers. */
const HEADER_VALUE_BYTES_MAX = 2048;

export class HttpWriter implements SinkWriter {
  readonly batchRecordsMax?: number;
  readonly usesMqttTopic = true;
  readonly jsonValueEncoding?: HttpTarget['valueEncoding'];
  readonly #target: HttpTarget;
  readonly #sink: string;
  readonly #clock: Clock;
  readonly #agent: http.Agent;
  /** The configured headers, which take precedence over the default content type. */
  readonly #headers: OutgoingHttpHeaders = { 'user-agent': 'polylog' };

  constructor({ sink, clock }: WriterContext, target: HttpTarget) {
    this.#target = target;
    this.#sink = sink.name;
    this.#clock = clock;
    this.#agent = createAgent(target, sink.timeoutMs);
    if (target.format === 'raw') this.batchRecordsMax = 1;
    else this.jsonValueEncoding = target.valueEncoding;
    const { user, password = '' } = target;
    if (user !== undefined)
      this.#headers['authorization'] = `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
    for (const [name, value] of target.headers) this.#headers[name.toLowerCase()] = value;
  }

  async open(source: SourcePartition): Promise<PartitionWriter> {
    return { write: (batch, signal) => this.#write(source, batch, signal) };
  }

  async test(signal: AbortSignal): Promise<string> {
    const response = await this.#request('HEAD', this.#headers, undefined, signal);
    const { status } = response;
    if (status >= 200 && status < 300)
      return `The server answered a HEAD request with ${statusText(status)}.`;
    // An endpoint that accepts only POST answers in one of these ways.
    if (![400, 404, 405, 501].includes(status)) throw this.#outage(response);
    return `The server is reachable, but answered a HEAD request with ${statusText(status)}, so the path and credentials are not verified.`;
  }

  async close(): Promise<void> {
    this.#agent.destroy();
  }

  async #write(source: SourcePartition, { records }: SinkBatch, signal: AbortSignal): Promise<undefined> {
    const { format, hmacSecret, rejectStatuses } = this.#target;
    const first = records[0]!;
    const body = encodeBody(format, records);
    const last = records.at(-1)!;
    // A restored hub assigns offsets again, and the timestamp keeps the endpoint from dropping those records as repeats.
    const id = `${this.#sink}:${source.topicId}:${source.partition}:${first.offset}-${last.offset}:${last.timestampMs}`;
    const headers: OutgoingHttpHeaders = {
      'content-type': CONTENT_TYPES[format],
      ...(format === 'raw' && recordHeaders(first)),
      ...this.#headers,
      'content-length': body.length,
      'idempotency-key': id,
      'polylog-topic': source.topic,
      'polylog-partition': source.partition,
      'polylog-offset': first.offset,
    };
    if (hmacSecret !== undefined) {
      const seconds = Math.floor(systemTimeMs(this.#clock) / 1000);
      const signature = createHmac('sha256', hmacSecret)
        .update(`${id}.${seconds}.`)
        .update(body)
        .digest('hex');
      headers['polylog-signature'] = `t=${seconds},v1=${signature}`;
    }
    const response = await this.#request('POST', headers, body, signal);
    const { status, text } = response;
    if (status >= 200 && status < 300) return undefined;
    if (!REJECTIONS.includes(status) && !rejectStatuses.includes(status)) throw this.#outage(response);
    const Rejection = status === CONTENT_TOO_LARGE ? TooLarge : RecordRejected;
    throw new Rejection(
      `${statusText(status)}${text === '' ? '' : `: ${text}`}`,
      undefined,
      statusText(status),
    );
  }

  /** Omits the response's body, which may quote records that not every viewer of the error may read. */
  #outage({ status, headers }: Response): TargetOutage {
    const note = status >= 300 && status < 400 ? ' Redirects are not followed; configure the final URL.' : '';
    const retryAfter = headers['retry-after'] ?? '';
    const delayMs = /^\d+$/.test(retryAfter)
      ? Number(retryAfter) * 1000
      : Date.parse(retryAfter) - systemTimeMs(this.#clock);
    return new TargetOutage(
      `The server answered ${statusText(status)}.${note}`,
      delayMs > 0 ? delayMs : undefined,
    );
  }

  #request(
    method: string,
    headers: OutgoingHttpHeaders,
    body: Buffer | undefined,
    signal: AbortSignal,
  ): Promise<Response> {
    const { url, tls } = this.#target;
    return new Promise((resolve, reject) => {
      const request = (tls ? https : http).request(url, { method, headers, signal, agent: this.#agent });
      request.on('error', (error) => reject(new TargetOutage(describeFailure(error))));
      request.on('response', (response) => {
        const chunks: Buffer[] = [];
        let byteLength = 0;
        response.on('data', (chunk: Buffer) => {
          chunks.push(chunk);
          byteLength += chunk.length;
          if (byteLength > RESPONSE_BYTES_MAX) response.destroy();
        });
        // The status is the answer, even if the body is cut short.
        response.on('error', () => {});
        response.on('close', () => {
          // A server that answers early may never read the rest of the request.
          if (!request.writableFinished) request.destroy();
          resolve({
            status: response.statusCode!,
            headers: response.headers,
            text: Buffer.concat(chunks).toString(),
          });
        });
      });
      request.end(body);
    });
  }
}

function createAgent({ tls }: HttpTarget, timeoutMs: number): http.Agent {
  const options = { keepAlive: true, timeout: IDLE_CONNECTION_MS, ...connectAttempts(timeoutMs) };
  if (tls === undefined) return new http.Agent(options);
  const { serverName } = tls;
  return new https.Agent({
    ...options,
    ...readClientTlsFiles(tls),
    ...(serverName !== undefined && {
      // SNI cannot carry an address.
      servername: isIP(serverName) === 0 ? serverName : '',
      checkServerIdentity: (_host, certificate) => checkServerIdentity(serverName, certificate),
    }),
  });
}

function encodeBody(format: HttpTarget['format'], records: readonly SinkRecord[]): Buffer {
  if (format === 'raw') return records[0]!.decoded?.value ?? records[0]!.value ?? Buffer.alloc(0);
  const lines = records.map(({ json }) => json);
  return Buffer.from(format === 'json' ? `[${lines.join(',')}]` : `${lines.join('\n')}\n`);
}

/** Describes the record of a raw request. Text from clients is encoded or validated, so it cannot break a header. */
function recordHeaders(record: SinkRecord): OutgoingHttpHeaders {
  const { key, value, timestampMs, mqttTopic, headers, attributes, decoded } = record;
  const declared = [...headers, ...attributes].findLast(({ name }) => name === 'mqtt.content-type')?.value;
  const contentType = decoded?.value === undefined ? (declared?.toString() ?? '') : CONTENT_TYPES.json;
  const encoded = {
    'polylog-key': key?.toString('base64'),
    'polylog-mqtt-topic': mqttTopic && encodeURI(mqttTopic),
  };
  return {
    'polylog-timestamp': timestampMs,
    ...(value === null && { 'polylog-tombstone': 'true' }),
    ...(/^[\w.+-]{1,127}\/[\w.+-]{1,127}(?:; ?charset=[\w-]{1,40})?$/.test(contentType) && {
      'content-type': contentType,
    }),
    ...Object.fromEntries(
      Object.entries(encoded).filter(
        ([, text]) => text !== undefined && text.length <= HEADER_VALUE_BYTES_MAX,
      ),
    ),
  };
}

function statusText(status: number): string {
  return `${status} ${http.STATUS_CODES[status] ?? ''}`.trim();
}
