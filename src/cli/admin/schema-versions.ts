// Reading a schema registry, which may be Polylog's or another.
import type { SchemaReference } from '../../../protocols/port/index.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { EXIT } from '../terminal/cli-io.ts';

export interface SchemaVersion {
  readonly subject: string;
  readonly version: number;
  readonly id: number;
  readonly schemaType?: string;
  readonly schema: string;
  readonly references?: readonly SchemaReference[];
  readonly deleted?: boolean;
}

const PAGE_SIZE = 500;
const TOO_LARGE = '42209';

export function subjectPath(subject: string, root = '/subjects'): string {
  // A URL cannot hold these as a segment, and the request would apply to the whole registry.
  if (/^\.{0,2}$/.test(subject)) throw new CommandError(`Invalid subject "${subject}".`, EXIT.usage);
  return `${root}/${encodeURIComponent(subject)}`;
}

export async function allVersions(registry: AdminClient, query: string): Promise<SchemaVersion[]> {
  const versions: SchemaVersion[] = [];
  for (let limit = PAGE_SIZE; ;) {
    const page = await registry
      .request<SchemaVersion[]>('GET', `/schemas?${query}&offset=${versions.length}&limit=${limit}`)
      .catch(limit > 1 ? ignoring(TOO_LARGE) : undefined);
    if (page === undefined) limit = Math.ceil(limit / 8);
    else if (page.length === 0) return versions;
    else versions.push(...page);
  }
}

/** Indents JSON. It is not parsed, because that would round large numbers. */
export function readable({ schemaType, schema }: SchemaVersion): string {
  if (schemaType === 'PROTOBUF') return `${schema.trimEnd()}\n`;
  let depth = 0;
  const newLine = () => `\n${'  '.repeat(depth)}`;
  const text = schema.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\}|\[\]|[{}[\],:]/g, (token) => {
    if (token === '{' || token === '[') depth++;
    else if (token === '}' || token === ']') depth--;
    else if (token !== ',') return token === ':' ? ': ' : token;
    return token === '}' || token === ']' ? newLine() + token : token + newLine();
  });
  return `${text}\n`;
}

/** Returns a rejection handler that ignores the registry's errors with these numbers. */
export function ignoring(...codes: string[]): (error: unknown) => undefined {
  return (error) => {
    if (error instanceof CommandError && codes.includes(error.code ?? '')) return undefined;
    throw error;
  };
}
