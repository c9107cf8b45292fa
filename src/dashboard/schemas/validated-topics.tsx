import type { Page } from '../../admin/http/paging.ts';
import type { TopicValidation } from '../../admin/topics/validation-routes.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount } from '../format/numbers.ts';
import { link, withQuery } from '../state/route.ts';
import { Card } from '../ui/layout.tsx';
import { Pager, usePaging } from '../ui/paged-table.tsx';
import { Loaded } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';

/** The topics and bindings whose messages must match a subject. */
export function ValidatedTopics({ subject }: { subject: string }) {
  const paging = usePaging(subject);
  const page = useApi<Page<TopicValidation>>(
    withQuery('validation', { limit: 1000, cursor: paging.cursors.at(-1) }),
  );
  return (
    <Card title="Validated topics">
      <Loaded resource={page}>
        {({ items }) => (
          <Table
            rows={items.filter((status) => scopesOf(status, subject).length > 0)}
            empty={
              <small>No topic or binding uses this subject. A topic's page turns its validation on.</small>
            }
            columns={[
              { title: 'Topic', cell: ({ topic }) => <a href={link('topics', { topic })}>{topic}</a> },
              { title: 'Messages', class: 'fill wrap', cell: (row) => scopesOf(row, subject).join(', ') },
              { title: 'Valid in topic', class: 'number', cell: ({ valid }) => formatCount(valid) },
              { title: 'Invalid in topic', class: 'number', cell: ({ invalid }) => formatCount(invalid) },
            ]}
          />
        )}
      </Loaded>
      <Pager {...paging} next={page.data?.next} />
    </Card>
  );
}

function scopesOf(status: TopicValidation, subject: string): string[] {
  const { topic, strategy, bindings, checksUnbound } = status;
  const filters = (bindings ?? []).filter((binding) => binding.subject === subject).map(({ mqtt }) => mqtt);
  const isOwn = subject === status.subject || (strategy !== undefined && subject.startsWith(`${topic}-`));
  if (!isOwn || (bindings && !checksUnbound)) return filters;
  return [...filters, bindings ? 'those without a binding' : 'all'];
}
