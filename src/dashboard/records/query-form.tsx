import { useLayoutEffect, useState } from 'preact/hooks';
import { request } from '../api/client.ts';
import { fromAddressTime, toAddressTime } from '../format/times.ts';
import { setParams } from '../state/route.ts';
import { Input, Select, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { TimeInput } from '../ui/time.tsx';
import { TopicInput } from '../ui/topic-input.tsx';
import { AT_DEFAULTS, FILTERS, queryUrl, type RecordQuery } from './query.ts';
import { parseCount } from './scan.ts';

const SEEKS = { last: 'Last N', offset: 'From offset', time: 'From time' };

export function QueryForm({
  query,
  isLive,
  onSearch,
}: {
  query: RecordQuery;
  isLive: boolean;
  onSearch(): void;
}) {
  const [values, bind, setValues] = useFields(convertTimes(query, fromAddressTime));
  const [isUnfolded, setUnfolded] = useState(false);
  const isOpen = isUnfolded || query.topic === '';
  // Follows the browser's back and forward buttons.
  useLayoutEffect(() => setValues(convertTimes(query, fromAddressTime)), [JSON.stringify(query)]);
  async function search() {
    const entered = isLive ? { ...values, at: query.at, to: query.to } : convertTimes(values, toAddressTime);
    // An empty read has the hub check the fields, so that an error appears beside its field.
    await (await request(queryUrl(entered, 'records', { from: 'end' }))).text();
    setParams({ ...entered, search: '' });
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
              {values.seek === 'time' ? (
                <TimeInput label="Time" placeholder="-1h or 2026-09-01 14:30" {...bind('at')} />
              ) : (
                <Input
                  label={values.seek === 'last' ? 'Count' : 'Offset'}
                  type="number"
                  placeholder={AT_DEFAULTS[values.seek]}
                  check={(text) => values.seek === 'last' && parseCount(text)}
                  {...bind('at')}
                />
              )}
              <TimeInput label="Until" placeholder="The end" {...bind('to')} />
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

function convertTimes(query: RecordQuery, convert: (time: string) => string): RecordQuery {
  return { ...query, at: query.seek === 'time' ? convert(query.at) : query.at, to: convert(query.to) };
}
