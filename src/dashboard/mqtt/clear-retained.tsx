import { useState } from 'preact/hooks';
import type { Page } from '../../admin/http/paging.ts';
import type { ClearedRetained, RetainedItem } from '../../admin/mqtt/retained.ts';
import { get, query } from '../api/client.ts';
import { plural } from '../format/numbers.ts';
import { withQuery } from '../state/route.ts';
import { Input } from '../ui/controls.tsx';
import { FieldError } from '../ui/errors.ts';
import { Confirmation, Form } from '../ui/form.tsx';
import { TextBlock } from '../ui/text-block.tsx';

const EXAMPLES_MAX = 10;
export const CLEARING_NOTE = 'The records stay in the log, and subscribers are not notified.';

export function ClearRetained({ initialFilter, close }: { initialFilter: string; close(): void }) {
  const [filter, setFilter] = useState(initialFilter);
  async function preview() {
    const { cleared: count } = await query<ClearedRetained>(
      'DELETE',
      withQuery('mqtt/retained', { filter, dryRun: true }),
    );
    if (count === 0)
      throw new FieldError('filter', 'No retained message that you may clear matches this filter.');
    const { items } = await get<Page<RetainedItem>>(
      withQuery('mqtt/retained', { filter, limit: EXAMPLES_MAX }),
    );
    return new Confirmation({
      label: `Clear ${plural(count, 'message')}`,
      effect: (
        <>
          <p>
            This clears {plural(count, 'retained message')}. {CLEARING_NOTE}
          </p>
          <TextBlock>
            {items.map(({ topic }) => topic).join('\n')}
            {count > items.length && '\n…'}
          </TextBlock>
        </>
      ),
      growing: 'ones',
      run: (commit) =>
        commit('DELETE', withQuery('mqtt/retained', { filter }), undefined, { confirmed: count }).then(close),
    });
  }
  return (
    <Form submit="Preview" onSubmit={preview} onCancel={close}>
      <Input
        label="Topic filter"
        name="filter"
        placeholder="plant/7/#"
        required
        value={filter}
        onChange={setFilter}
      />
    </Form>
  );
}
