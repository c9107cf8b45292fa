import { useLayoutEffect, useState } from 'preact/hooks';
import { setParams } from '../state/route.ts';
import { Input, Select, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { TopicInput } from '../ui/topic-input.tsx';
import { AT_DEFAULTS, FILTERS, type RecordQuery } from './query.ts';

const SEEKS = { last: 'Last N', offset: 'From offset', time: 'From time' };
const AT_LABELS: Readonly<Record<string, string>> = { last: 'Count', offset: 'Offset', time: 'Time' };

export function QueryForm({
  query,
  isLive,
  onSearch,
}: {
  query: RecordQuery;
  isLive: boolean;
  onSearch(): void;
}) {
  const [values, bind, setValues] = useFields(query);
  const [isUnfolded, setUnfolded] = useState(false);
  const isOpen = isUnfolded || query.topic === '';
  // Follows the browser's back and forward buttons.
  useLayoutEffect(() => setValues(query), [JSON.stringify(query)]);
  function search() {
    setParams({ ...values, search: '' });
    setUnfolded(false);
    onSearch();
  }
  return (
    <>
      <button type="button" class="fold" aria-expanded={isOpen} onClick={() => setUnfolded(!isUnfolded)}>
        {[`Search ${query.topic}`, ...FILTERS.map((name) => query[name])].filter(Boolean).join(' · ')}
      </button>
      <Form inline submit="Search" onSubmit={search}>
        <div class="query">
          <TopicInput {...bind('topic')} />
          <Input label="Partitions" placeholder="All, or 0,2" {...bind('partition')} />
          {!isLive && (
            <>
              <Select
                label="Seek"
                options={SEEKS}
                value={values.seek}
                onChange={(seek) => setValues({ ...values, seek, at: '' })}
              />
              <Input
                label={AT_LABELS[values.seek] ?? 'Offset'}
                placeholder={
                  values.seek === 'time' ? '-1h or 2026-09-01T12:00:00Z' : AT_DEFAULTS[values.seek]
                }
                {...bind('at')}
              />
            </>
          )}
          <Input label="Key" placeholder="Exact key" {...bind('key')} />
          <Input label="Header" placeholder="name=value" {...bind('header')} />
          <Input label="Contains" placeholder="Text" {...bind('contains')} />
          <Input label="MQTT filter" placeholder="plant/+/temp" {...bind('mqttFilter')} />
          <Input label="JSON fields" placeholder="battery < 20 and site.name = Lyon" {...bind('where')} />
        </div>
      </Form>
    </>
  );
}
