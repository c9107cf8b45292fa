// Builds each route's OpenAPI responses from its schemas, its `config.errorCodes` and the common error codes.
import * as z from 'zod';
import { ERROR_STATUS, type ErrorCode } from '../http/errors.ts';

export type JsonSchema = Readonly<Record<string, unknown>>;

export interface DocumentedRoute {
  readonly method: string | readonly string[];
  readonly url: string;
  readonly config?: { readonly role?: string; readonly errorCodes?: readonly ErrorCode[] };
  readonly schema?: {
    readonly [part in 'params' | 'querystring' | 'headers' | 'body' | 'response']?: unknown;
  };
}

const ERROR_DESCRIPTIONS: Readonly<Record<ErrorCode, string>> = {
  invalid_request: 'the request is invalid; `field` names the parameter',
  unauthorized: 'credentials are missing, invalid or expired',
  forbidden: 'the caller is not authorized, or the request failed a cross-origin or CSRF check',
  internal_topic: 'the topic is internal',
  not_found: 'the resource named by `field` does not exist',
  method_not_allowed: 'the Allow header lists the supported methods',
  request_timeout: 'the request was not received in time',
  conflict: 'the request conflicts with the current state',
  declared: 'the setting is declared in the configuration; `hint` gives the line to change',
  exists: 'the resource already exists',
  group_not_empty: 'the group has active members; stop its consumers first',
  group_subscribed: 'a member is subscribed to the topic',
  limit_reached: 'the limit named in the message was reached',
  precondition_failed: 'If-Match differs from the current ETag',
  payload_too_large: 'the body or a record exceeds the size limit',
  uri_too_long: 'a path segment is too long',
  unsupported_media_type: 'the content type is not supported',
  misdirected_request: 'the Host header is not allowed on this listener',
  schema_mismatch: "a value does not match its topic's schema, and nothing was written",
  quota_exceeded: 'a producer quota is exceeded and nothing was written; retry after Retry-After seconds',
  too_many_requests: 'a concurrency or login limit was reached; retry after Retry-After seconds',
  headers_too_large: 'request line and headers are too large',
  internal: "an internal error occurred; see the hub's log",
  storage: "a storage operation failed; see the hub's log",
  not_ready: 'temporarily unavailable; retry later',
  disk_full: 'free disk space is below the reserve',
};

/** @param schemas the route's response schemas by status, as JSON Schema */
export function describeResponses(
  schemas: Readonly<Record<string, JsonSchema>>,
  route: DocumentedRoute,
): Record<string, JsonSchema> {
  const responses: Record<string, JsonSchema> = {};
  for (const [status, schema] of Object.entries(schemas)) {
    if (!/^\d{3}$/.test(status)) continue;
    const isResponseObject = 'content' in schema || schema['type'] === 'null';
    responses[status] = isResponseObject
      ? schema
      : { description: responseDescription(route, status), ...jsonContent(schema) };
  }
  for (const [status, codes] of errorCodesByStatus(route)) {
    const body = schemas[status < 500 ? '4xx' : '5xx'];
    if (body === undefined) throw new TypeError(`${route.url} has no error response schema`);
    const description = codes.map((code) => `\`${code}\`: ${ERROR_DESCRIPTIONS[code]}.`).join('\n\n');
    responses[status] ??= { description, ...jsonContent(body), ...(status === 429 ? RETRY_AFTER : {}) };
  }
  return responses;
}

const RETRY_AFTER = { headers: { 'Retry-After': { type: 'integer', description: 'Seconds.' } } };

function jsonContent(schema: JsonSchema): JsonSchema {
  return { content: { 'application/json': { schema } } };
}

/** @throws TypeError if the response schema has no description */
function responseDescription({ url, schema }: DocumentedRoute, status: string): string {
  const schemas = schema?.['response'] as Readonly<Record<string, z.ZodType>>;
  const description = z.globalRegistry.get(schemas[status]!)?.description;
  if (description === undefined) throw new TypeError(`${url} has no description for status ${status}`);
  return description;
}

function errorCodesByStatus(route: DocumentedRoute): Map<number, ErrorCode[]> {
  const codes = new Set([...commonErrorCodes(route), ...(route.config?.errorCodes ?? [])]);
  return Map.groupBy(codes, (code) => ERROR_STATUS[code]);
}

function commonErrorCodes({ method, schema = {}, config }: DocumentedRoute): ErrorCode[] {
  const mayHaveBody = ['POST', 'PUT', 'PATCH'].includes(String(method));
  const hasInput = mayHaveBody || ['params', 'querystring', 'headers'].some((part) => part in schema);
  const bodyErrors: readonly ErrorCode[] = ['payload_too_large', 'unsupported_media_type'];
  return [
    ...(hasInput ? (['invalid_request'] as const) : []),
    ...(config?.role === 'anyone' ? [] : (['unauthorized', 'forbidden', 'too_many_requests'] as const)),
    ...(mayHaveBody ? bodyErrors : []),
    'internal',
  ];
}
