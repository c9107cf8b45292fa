// The Plots screen. The URL holds the whole query, with one line of `filter` per MQTT filter.
import { useLayoutEffect, useState } from 'preact/hooks';
import { checkTopicFilter } from '../format/mqtt-topics.ts';
import { BROWSER_ZONE, fromAddressTime, toAddressTime } from '../format/times.ts';
import { UNPLOTTED_FILTERS } from '../records/query.ts';
import { link, linkWith, navigate, setParams, useParams } from '../state/route.ts';
import { Button, Input, Segmented, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { Card, PageHeader } from '../ui/layout.tsx';
import { Empty } from '../ui/states.tsx';
import { TimeInput } from '../ui/time.tsx';
import type { PlotQuery } from './load.ts';
import { PlotResults } from './plot-results.tsx';
import { RecordsLink } from './records-link.tsx';

const RANGES = {
  '': 'Auto',
  '-1h': '1 hour',
  '-6h': '6 hours',
  '-24h': '24 hours',
  '-7d': '7 days',
  '-30d': '30 days',
  earliest: 'All',
};

export function Plots() {
  const params = useParams();
  const { filter = '', field = '', from = '', to = 'now', kafkaTopic, timeZone = BROWSER_ZONE.name } = params;
  const query: PlotQuery = {
    filters: filter.split('\n').filter(Boolean),
    field,
    from,
    to,
    kafkaTopic,
    timeZone,
  };
  const [loads, setLoads] = useState(0);
  // The address names the zone, so that a copy of it gives the same buckets anywhere.
  useLayoutEffect(() => {
    if (filter && !params['timeZone']) navigate(linkWith({ timeZone }), 'replaceState');
  }, [params]);
  const ignored = UNPLOTTED_FILTERS.flatMap((name) => (params[name] ? `${name}: ${params[name]}` : []));
  return (
    <>
      <PageHeader title="Plots" note="Plot the readings that the log holds for any MQTT topics.">
        <RecordsLink query={query} />
        <Segmented<string>
          label="Range"
          options={RANGES}
          value={to === 'now' ? from : 'fixed'}
          onChange={(start) => {
            setParams({ from: start, to: '' });
            setLoads(loads + 1);
          }}
        />
      </PageHeader>
      <Card>
        <PlotForm query={query} onSubmit={() => setLoads(loads + 1)} />
        {ignored.length > 0 && (
          <div class="notice wrap">
            Plots do not apply these filters of the records: {ignored.join('; ')}.
          </div>
        )}
      </Card>
      {query.filters.length > 0 ? (
        <PlotResults key={JSON.stringify([query, loads])} query={query} />
      ) : (
        <Card>
          <Empty title="Choose a topic">
            Enter an MQTT topic or filter, or click a topic in the <a href={link('mqtt')}>topic tree</a>.
          </Empty>
        </Card>
      )}
    </>
  );
}

function PlotForm({ query, onSubmit }: { query: PlotQuery; onSubmit(): void }) {
  const initial = {
    filters: query.filters.length === 0 ? [''] : query.filters,
    field: query.field,
    from: fromAddressTime(query.from),
    to: fromAddressTime(query.to),
  };
  const [values, bind, setValues] = useFields(initial);
  // Follows zooming, and the browser's back and forward buttons.
  useLayoutEffect(() => setValues(initial), [JSON.stringify(query)]);
  const { filters, field } = values;
  function submit() {
    const filter = filters.filter(Boolean).join('\n');
    const [from, to] = [values.from, values.to].map(toAddressTime);
    const isSameTopic = filter === query.filters.join('\n');
    setParams({ filter, field, from, to, ...(!isSameTopic && { kafkaTopic: '', hide: '' }) });
    onSubmit();
  }
  return (
    <Form inline submit="Plot" onSubmit={submit}>
      {filters.map((filter, index) => (
        <Input
          key={index}
          label={index === 0 ? 'MQTT topic or filter' : `Topic ${index + 1}`}
          placeholder="plant/+/temp"
          required={index === 0}
          check={checkTopicFilter}
          value={filter}
          onChange={(text) => setValues({ ...values, filters: filters.with(index, text) })}
        />
      ))}
      <Input label="Field" placeholder="Any, or a path" {...bind('field')} />
      <TimeInput label="From" {...bind('from')} />
      <TimeInput label="To" placeholder="now" {...bind('to')} />
      <Button kind="quiet" onClick={() => setValues({ ...values, filters: [...filters, ''] })}>
        Add topic
      </Button>
    </Form>
  );
}
