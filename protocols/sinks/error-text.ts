// Makes an error from a target safe to show. A server can quote the request in its response, credentials included.
import { truncate } from '../audit.ts';
import type { SinkTarget } from '../port/index.ts';

const TEXT_LENGTH_MAX = 500;
/** Shorter parts of a URL or header are not tokens, and hiding them would garble the text. */
const TOKEN_LENGTH_MIN = 8;

export function errorText(error: unknown, target: SinkTarget): string {
  return safeText(messageOf(error), target);
}

export function safeText(text: string, target: SinkTarget): string {
  const secrets = secretsOf(target).sort((a, b) => b.length - a.length);
  const redacted = secrets.reduce((rest, secret) => rest.replaceAll(secret, '***'), text);
  return truncate(redacted.replace(/[\p{Cc}\s]+/gu, ' ').trim(), TEXT_LENGTH_MAX);
}

function messageOf(error: unknown): string {
  // A connection to a name with several addresses fails with an empty message.
  if (error instanceof AggregateError && error.message === '') return error.errors.map(messageOf).join('; ');
  return error instanceof Error ? error.message : String(error);
}

function secretsOf(target: SinkTarget): string[] {
  const { url, displayUrl, user, password } = target;
  const secrets = password ? [password, Buffer.from(`${user}:${password}`).toString('base64')] : [];
  if (target.kind !== 'http') return secrets;
  const values = [url.slice(displayUrl.length), ...target.headers.map(([, value]) => value)];
  const tokens = values.flatMap((value) => [value, ...value.split(/[\s/?&=;,]/)]);
  return [
    ...secrets,
    ...(target.hmacSecret ? [target.hmacSecret] : []),
    ...tokens.filter(({ length }) => length >= TOKEN_LENGTH_MIN),
  ];
}
