// The admin API's error codes and their HTTP statuses. Codes are stable; messages may change.
import type { FastifyError } from 'fastify';
import { hasZodFastifySchemaValidationErrors } from 'fastify-type-provider-zod';
import * as z from 'zod';
import { describeIssue } from './validation-messages.ts';

export const ERROR_STATUS = {
  invalid_request: 400,
  unauthorized: 401,
  forbidden: 403,
  internal_topic: 403,
  not_found: 404,
  method_not_allowed: 405,
  request_timeout: 408,
  conflict: 409,
  declared: 409,
  exists: 409,
  group_not_empty: 409,
  group_subscribed: 409,
  limit_reached: 409,
  precondition_failed: 412,
  payload_too_large: 413,
  uri_too_long: 414,
  unsupported_media_type: 415,
  misdirected_request: 421,
  schema_mismatch: 422,
  too_many_requests: 429,
  quota_exceeded: 429,
  headers_too_large: 431,
  internal: 500,
  storage: 500,
  not_ready: 503,
  disk_full: 507,
} as const;

export type ErrorCode = keyof typeof ERROR_STATUS;

export interface ErrorDetails {
  /** The invalid parameter. */
  readonly field?: string | undefined;
  /** A suggested fix. */
  readonly hint?: string | undefined;
  readonly cause?: unknown;
  /** The Retry-After header of a 429 response. Default: 1. */
  readonly retryAfterSeconds?: number;
  /** Partial results, merged into the error body. */
  readonly partial?: Readonly<Record<string, unknown>>;
}

/** An error whose code and message are returned to the client. */
export class AdminError extends Error {
  readonly code: ErrorCode;
  readonly field: string | undefined;
  readonly hint: string | undefined;
  readonly retryAfterSeconds: number;
  readonly partial: Readonly<Record<string, unknown>> | undefined;

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    super(message, { cause: details.cause });
    this.name = 'AdminError';
    this.code = code;
    this.field = details.field;
    this.hint = details.hint;
    this.retryAfterSeconds = details.retryAfterSeconds ?? 1;
    this.partial = details.partial;
  }

  get status(): number {
    return ERROR_STATUS[this.code];
  }
}

const codes = Object.keys(ERROR_STATUS) as [ErrorCode, ...ErrorCode[]];

export const errorSchema = z
  .strictObject({
    error: z.strictObject({
      code: z.enum(codes),
      message: z.string(),
      field: z.string().optional().meta({ description: 'The invalid parameter.' }),
      hint: z.string().optional().meta({ description: 'A suggested fix.' }),
    }),
    error_code: z
      .int()
      .optional()
      .meta({ description: 'If no route matches: the code for schema registry clients.' }),
    message: z
      .string()
      .optional()
      .meta({ description: 'If no route matches: the message, for the same clients.' }),
  })
  .meta({
    id: 'Error',
    description: 'An error. `code` is stable; `message` may change.',
    examples: [{ error: { code: 'not_found', message: 'topic "telemetry" does not exist', field: 'topic' } }],
  });
export type ErrorBody = z.output<typeof errorSchema>;

export function errorBody({ code, message, field, hint, partial }: AdminError): ErrorBody {
  return {
    ...partial,
    error: {
      code,
      message,
      ...(field === undefined ? {} : { field }),
      ...(hint === undefined ? {} : { hint }),
    },
  };
}

/** Converts an expected error to an AdminError. Returns undefined for an internal error, which must not be exposed. */
export function toAdminError(error: unknown): AdminError | undefined {
  if (error instanceof AdminError) return error;
  if (hasZodFastifySchemaValidationErrors(error)) return fromValidation(error);
  return error instanceof Error ? fromFastify(error as FastifyError) : undefined;
}

function fromValidation(error: FastifyError): AdminError {
  const firstIssue = error.validation?.[0];
  const defaultField = error.validationContext === 'body' ? 'body' : undefined;
  const unknownKeys: unknown = firstIssue?.params['keys'];
  if (Array.isArray(unknownKeys)) {
    const hint = 'see /api/v1/openapi.json for the valid parameters';
    return new AdminError('invalid_request', `unknown parameter ${unknownKeys.join(', ')}`, {
      field: String(unknownKeys[0]),
      hint,
    });
  }
  const field = firstIssue?.instancePath.replace(/^\//, '').replaceAll('/', '.') || defaultField;
  const message = firstIssue ? describeIssue(firstIssue) : 'the request is not valid';
  return new AdminError('invalid_request', field ? `${field}: ${message}` : message, field ? { field } : {});
}

/** Converts the fastify errors that a client can cause. */
function fromFastify(error: FastifyError): AdminError | undefined {
  switch (error.code) {
    case 'FST_ERR_CTP_BODY_TOO_LARGE':
      return new AdminError('payload_too_large', 'the request body is too large');
    case 'FST_ERR_CTP_INVALID_MEDIA_TYPE':
      return new AdminError('unsupported_media_type', 'the body must be JSON', {
        hint: 'Content-Type: application/json',
      });
    case 'FST_ERR_CTP_EMPTY_JSON_BODY':
    case 'FST_ERR_CTP_INVALID_JSON_BODY':
    case 'FST_ERR_CTP_INVALID_CONTENT_LENGTH':
      return new AdminError('invalid_request', error.message, { field: 'body' });
    case 'FST_ERR_BAD_URL':
      return new AdminError('invalid_request', 'the path is not valid percent-encoding', { field: 'path' });
    case 'FST_ERR_MAX_PARAM_LENGTH':
      return new AdminError('uri_too_long', 'a path segment is too long', { field: 'path' });
    default:
      return undefined;
  }
}

/** Converts an error from Node's HTTP parser. */
export function parserError(code: string | undefined): AdminError {
  if (code === 'HPE_HEADER_OVERFLOW')
    return new AdminError('headers_too_large', 'the request line and headers are too large');
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT')
    return new AdminError('request_timeout', 'timed out waiting for the request');
  return new AdminError('invalid_request', 'malformed HTTP request');
}
