// Tables over the API's paginated lists. Only one page is held at a time.
import { useState } from 'preact/hooks';
import type { Page } from '../../admin/http/paging.ts';
import { useApi, useDebounced } from '../api/hooks.ts';
import { linkWith, navigate, useParams, withQuery } from '../state/route.ts';
import { Button } from './controls.tsx';
import { Empty, Loaded } from './states.tsx';
import { Table, type TableProps } from './table.tsx';

const RANKED_PAGE_ROWS = 50;
/** The API's largest page. */
const RANKED_MAX = 1000;

/** Edits the `search` parameter, which PagedTable applies. */
export function SearchBox({ placeholder = 'Search' }: { placeholder?: string }) {
  const { search = '' } = useParams<'search'>();
  return (
    <input
      type="search"
      aria-label="Search"
      placeholder={placeholder}
      maxLength={256}
      value={search}
      onInput={(event) => navigate(linkWith({ search: event.currentTarget.value }), 'replaceState')}
    />
  );
}

/** Tracks the cursors of the pages visited. It returns to the first page when `listKey` changes. */
export function usePaging(listKey: string) {
  const [state, setState] = useState({ listKey, cursors: [] as string[] });
  const cursors = state.listKey === listKey ? state.cursors : [];
  return { cursors, onChange: (changed: string[]) => setState({ listKey, cursors: changed }) };
}

export function Pager({
  cursors,
  onChange,
  next,
}: ReturnType<typeof usePaging> & { next: string | null | undefined }) {
  if (cursors.length === 0 && !next) return null;
  return (
    <nav class="row pager" aria-label="Pages">
      <span class="muted">Page {cursors.length + 1}</span>
      <Button disabled={cursors.length === 0} onClick={() => onChange(cursors.slice(0, -1))}>
        Previous
      </Button>
      <Button disabled={!next} onClick={() => onChange([...cursors, next!])}>
        Next
      </Button>
    </nav>
  );
}

/**
 * One page of a list, filtered by the `search` parameter. The API returns a ranking as a single page, so a later page
 * is the end of a longer ranking.
 */
export function usePagedList<List extends Page<unknown>>(url: string) {
  const search = useDebounced(useParams<'search'>().search);
  const listUrl = withQuery(url, { search });
  const paging = usePaging(listUrl);
  const isRanked = /[?&]sort=(?!name\b)/.test(listUrl);
  const start = paging.cursors.length * RANKED_PAGE_ROWS;
  const end = start + RANKED_PAGE_ROWS;
  const query = isRanked ? { limit: Math.min(end + 1, RANKED_MAX) } : { cursor: paging.cursors.at(-1) };
  let page = useApi<List>(withQuery(listUrl, query));
  if (isRanked && page.data !== undefined) {
    const { items } = page.data;
    page = {
      data: { ...page.data, items: items.slice(start, end), next: items.length > end ? 'more' : null },
    };
  }
  const pager = (
    <>
      {isRanked && start > 0 && page.data?.next === null && (
        <p class="muted">A ranking can end early, and has at most 1,000 rows. The order by name has all.</p>
      )}
      <Pager {...paging} next={page.data?.next} />
    </>
  );
  return { page, search, isFirstPage: paging.cursors.length === 0, pager };
}

export function PagedTable<T>({ url, empty, ...table }: TableProps<T> & { url: string }) {
  const { page, search, isFirstPage, pager } = usePagedList<Page<T>>(url);
  function emptyState(next: string | null) {
    if (next !== null) return <Empty title="No matches so far">The search continues on the next page.</Empty>;
    if (!isFirstPage) return <Empty title="Nothing further">The previous pages have the rest.</Empty>;
    return search ? <Empty title="No matches">No name contains “{search}”.</Empty> : empty;
  }
  return (
    <>
      <Loaded resource={page}>
        {({ items, next }) => <Table {...table} rows={items} empty={emptyState(next)} />}
      </Loaded>
      {pager}
    </>
  );
}
