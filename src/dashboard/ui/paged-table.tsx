// Tables over the API's paginated lists. Only one page is held at a time.
import { useState } from 'preact/hooks';
import type { Page } from '../../admin/http/paging.ts';
import { useApi, useDebounced } from '../api/hooks.ts';
import { linkWith, navigate, useParams, withQuery } from '../state/route.ts';
import { Button } from './controls.tsx';
import { Empty, Loaded } from './states.tsx';
import { Table, type TableProps } from './table.tsx';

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

export function PagedTable<T>({ url, empty, ...table }: TableProps<T> & { url: string }) {
  const search = useDebounced(useParams<'search'>().search);
  const listUrl = withQuery(url, { search });
  const paging = usePaging(listUrl);
  const page = useApi<Page<T>>(withQuery(listUrl, { cursor: paging.cursors.at(-1) }));
  function emptyState(next: string | null) {
    if (next !== null) return <Empty title="No matches so far">The search continues on the next page.</Empty>;
    if (paging.cursors.length > 0)
      return <Empty title="Nothing further">The previous pages have the rest.</Empty>;
    return search ? <Empty title="No matches">No name contains “{search}”.</Empty> : empty;
  }
  return (
    <>
      <Loaded resource={page}>
        {({ items, next }) => <Table {...table} rows={items} empty={emptyState(next)} />}
      </Loaded>
      <Pager {...paging} next={page.data?.next} />
    </>
  );
}
