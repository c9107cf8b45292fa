// The `[security.http]` section: its schema, cross-field rules and resolved values.

import * as z from 'zod';
import { clientTlsKeys, clientTlsRules, resolveClientTls } from './client-tls.ts';
import { parseHeader } from './http-header.ts';
import type { RuleViolation } from './rule-violation.ts';
import { isTable, type RawTable, valueAt } from './sources.ts';
import { duration } from './value-kinds.ts';

export type HttpLoginConfig = Readonly<ReturnType<typeof resolveHttpLogins>>;

const RESERVED_HEADER = /^(?:content-(?:length|type)|transfer-encoding|connection|upgrade|expect)$/i;

export const httpLoginsSchema = z.strictObject({
  url: z
    .string()
    .refine(isHttpUrl, 'must be an http or https URL without credentials; put those in headers')
    .meta({
      secret: true,
      description:
        'Service that verifies the `plain` logins of Kafka and MQTT clients whose name is not a local user.',
    }),
  headers: z
    .array(z.string().max(8192))
    .max(64)
    .refine(
      (headers) => headers.every(isAllowedHeader),
      'must each be "Name: value" in ASCII, and cannot set the content type, length or connection handling',
    )
    .optional()
    .meta({
      secret: true,
      form: 'list of headers',
      description: 'Additional request headers, each as "Name: value".',
    }),
  insecure_auth: z.boolean().optional().meta({
    description: 'Allows an http `url` beyond loopback, which sends passwords unencrypted.',
  }),
  allow_empty_password: z.boolean().optional().meta({
    description:
      'Also asks the service about an MQTT user name without a password, such as a device token. Unset: false.',
  }),
  tls: z.strictObject(clientTlsKeys('the service')).optional(),
  timeout: duration(10, 25_000)
    .optional()
    .meta({ description: 'Time limit for one request, including its response. Unset: 5s.' }),
  concurrency: z.int().min(2).max(1024).optional().meta({
    description: 'Requests in progress per node. One client address may use half of them. Unset: 32.',
  }),
  cache_ttl: duration(0, 3_600_000).optional().meta({
    description: 'How long an allowed login is repeated without a request. "0s": no cache. Unset: 30s.',
  }),
});

function isHttpUrl(text: string): boolean {
  if (!URL.canParse(text)) return false;
  const { protocol, username, password } = new URL(text);
  return username + password === '' && (protocol === 'https:' || protocol === 'http:');
}

function isAllowedHeader(header: string): boolean {
  const [name] = parseHeader(header) ?? [];
  return name !== undefined && !RESERVED_HEADER.test(name);
}

/** Whether a URL has no credentials, and is either encrypted or local. */
export function isTrustworthyUrl(text: string): boolean {
  if (!isHttpUrl(text)) return false;
  const { protocol, hostname } = new URL(text);
  return protocol === 'https:' || /^(?:localhost|127(?:\.\d+){3}|\[::1\])$/.test(hostname);
}

export function* httpLoginRules(values: RawTable, listeners: readonly RawTable[]): Generator<RuleViolation> {
  const path = ['security', 'http'];
  const section = valueAt(values, path);
  if (!isTable(section)) return;
  const usesService = ({ protocol, auth }: RawTable) =>
    protocol !== 'http' && Array.isArray(auth) && auth.includes('plain');
  if (!listeners.some(usesService)) {
    yield {
      path,
      message: 'would not be used, because no Kafka or MQTT listener has "plain" in its auth',
      hint: 'add it to a listener, or remove this section',
    };
  }
  const { url, tls, insecure_auth } = section;
  if (typeof url !== 'string' || !isHttpUrl(url)) return;
  if (!isTrustworthyUrl(url) && insecure_auth !== true) {
    yield {
      path: [...path, 'url'],
      message: 'would send passwords unencrypted',
      hint: 'use https, or set security.http.insecure_auth = true on a trusted network',
    };
  }
  if (!isTable(tls)) return;
  if (!/^https:/i.test(url)) yield { path: [...path, 'tls'], message: 'has no effect without an https url' };
  for (const found of clientTlsRules(tls)) yield { ...found, path: [...path, ...found.path] };
}

export function resolveHttpLogins(section: z.output<typeof httpLoginsSchema>, workingDirectory: string) {
  return {
    url: section.url,
    // The schema has checked each header.
    headers: (section.headers ?? []).map((header) => parseHeader(header)!),
    tls: resolveClientTls(section.tls, workingDirectory),
    allowsEmptyPassword: section.allow_empty_password ?? false,
    timeoutMs: section.timeout ?? 5000,
    concurrency: section.concurrency ?? 32,
    cacheTtlMs: section.cache_ttl ?? 30_000,
  };
}
