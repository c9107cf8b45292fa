// Keyset pagination by name. The cursor encodes the last name of a page, so concurrent changes neither repeat nor skip
// other items.

import * as z from 'zod';
import type { NamePage, NameQuery } from '../../../protocols/port/index.ts';
import { AdminError } from './errors.ts';
import { unavailableNodesSchema } from './nodes.ts';

const PAGE_SIZE_DEFAULT = 50;
const PAGE_SIZE_MAX = 1000;

export const pageQuery = z.strictObject({
  limit: z
    .string()
    .regex(/^\d{1,9}$/, `must be a number from 1 to ${PAGE_SIZE_MAX}`)
    .transform(Number)
    .pipe(
      z
        .int()
        .min(1, `must be from 1 to ${PAGE_SIZE_MAX}`)
        .max(PAGE_SIZE_MAX, `must be from 1 to ${PAGE_SIZE_MAX}`),
    )
    .optional()
    .meta({ description: `Page size. Default: ${PAGE_SIZE_DEFAULT}; maximum: ${PAGE_SIZE_MAX}.` }),
  search: z
    .string()
    .max(256)
    .optional()
    .meta({ description: 'Case-insensitive substring filter on the name.' }),
  cursor: z.string().max(65_536).optional().meta({ description: 'The `next` value of the previous page.' }),
});

/** The `sort` parameter of a list that can also be ranked by the given fields. */
export function sortQuery<const Field extends string>(...fields: Field[]) {
  return z
    .enum(['name', ...fields])
    .optional()
    .meta({ description: 'Default: name. Other orders return a single page, highest first.' });
}

export type PageQuery = z.output<typeof pageQuery>;

/** Builds a page schema. `id` is its unique name in the OpenAPI document. */
export function pageSchema<Item extends z.ZodType>(item: Item, id: string, description: string) {
  return z
    .strictObject({
      items: z.array(item),
      next: z.string().nullable().meta({ description: 'Cursor of the next page; null on the last one.' }),
      unavailableNodes: unavailableNodesSchema,
    })
    .meta({ id, description });
}

export type Page<Item> = z.output<ReturnType<typeof pageSchema<z.ZodType<Item>>>>;

/** Returns one page of `sortedItems`, which must be ordered by `getName` in code unit order. */
export function paginate<T>(
  sortedItems: readonly T[],
  getName: (item: T) => string,
  query: PageQuery,
): Page<T> {
  const limit = query.limit ?? PAGE_SIZE_DEFAULT;
  const after = query.cursor === undefined ? undefined : decodeCursor(query.cursor);
  const search = query.search?.toLowerCase();
  const items: T[] = [];
  for (const item of sortedItems) {
    const name = getName(item);
    if (after !== undefined && name <= after) continue;
    if (search !== undefined && !name.toLowerCase().includes(search)) continue;
    if (items.length === limit) return { items, next: encodeCursor(getName(items[limit - 1]!)) };
    items.push(item);
  }
  return { items, next: null };
}

/** Converts the query for a source that paginates by itself. */
export function nameQuery(query: PageQuery): NameQuery {
  const after = query.cursor === undefined ? undefined : decodeCursor(query.cursor);
  return { limit: query.limit ?? PAGE_SIZE_DEFAULT, after, search: query.search };
}

export function nextCursor({ names, hasMore }: NamePage): string | null {
  const lastName = names.at(-1);
  return hasMore && lastName !== undefined ? encodeCursor(lastName) : null;
}

export function encodeCursor(name: string): string {
  return Buffer.from(name, 'utf8').toString('base64url');
}

/** @throws AdminError */
export function decodeCursor(cursor: string): string {
  const name = Buffer.from(cursor, 'base64url').toString('utf8');
  if (encodeCursor(name) !== cursor) {
    throw invalidCursorError();
  }
  return name;
}

export function invalidCursorError(): AdminError {
  return new AdminError('invalid_request', 'cursor: is not valid for this request', {
    field: 'cursor',
    hint: 'omit it to get the first page',
  });
}
