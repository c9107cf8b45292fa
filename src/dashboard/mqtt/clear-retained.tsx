import { useState } from 'preact/hooks';
import { get, send } from '../api/client.ts';
import type { Page } from '../api/types.ts';
import { plural } from '../format/numbers.ts';
import { withQuery } from '../state/route.ts';
import { Input } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { TextBlock } from '../ui/text-block.tsx';

const EXAMPLES_MAX = 10;

/** Messages can be cleared only after a dry run with the same filter. */
export function ClearRetained({ close }: { close(): void }) {
  const [filter, setFilter] = useState('');
  const [lastRun, setLastRun] = useState<{ filter: string; count: number; topics: string[] }>();
  const preview = lastRun?.filter === filter ? lastRun : undefined;
  const count = preview?.count ?? 0;
  const url = withQuery('mqtt/retained', { filter });
  async function dryRun() {
    const { cleared } = await send<{ cleared: number }>('DELETE', withQuery(url, { dryRun: true }));
    const { items } = await get<Page<{ topic: string }>>(withQuery(url, { limit: EXAMPLES_MAX }));
    setLastRun({ filter, count: cleared, topics: items.map(({ topic }) => topic) });
  }
  const step =
    count > 0
      ? {
          submit: `Clear ${plural(count, 'message')}`,
          kind: 'danger' as const,
          onSubmit: () => send('DELETE', url).then(close),
        }
      : { submit: 'Dry run', onSubmit: dryRun };
  return (
    <Form {...step} onCancel={close}>
      <p class="muted">
        The records stay in the log, and subscribers are not notified. Matching messages retained after the
        dry run are also cleared.
      </p>
      <Input label="Topic filter" placeholder="plant/7/#" required value={filter} onChange={setFilter} />
      {preview && <p role="status">The filter matches {plural(count, 'retained message')}.</p>}
      {preview && count > 0 && (
        <TextBlock>
          {preview.topics.join('\n')}
          {count > preview.topics.length && '\n…'}
        </TextBlock>
      )}
    </Form>
  );
}
