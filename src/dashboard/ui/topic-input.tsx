import { useId } from 'preact/hooks';
import type { Page } from '../../admin/http/paging.ts';
import type { TopicItem } from '../../admin/topics/views.ts';
import { useApi, useDebounced } from '../api/hooks.ts';
import { checkKafkaTopic } from '../format/names.ts';
import { withQuery } from '../state/route.ts';
import { Input } from './controls.tsx';

/** A Kafka topic name with suggestions from the hub. */
export function TopicInput(props: { value: string; onChange(value: string): void }) {
  const id = useId();
  const url = withQuery('topics', { search: useDebounced(props.value), limit: 20, internal: false });
  const { data } = useApi<Page<TopicItem>>(url, 0);
  return (
    <>
      <Input label="Topic" list={id} required check={checkKafkaTopic} {...props} />
      <datalist id={id}>
        {data?.items.map(({ topic }) => (
          <option key={topic} value={topic} />
        ))}
      </datalist>
    </>
  );
}
