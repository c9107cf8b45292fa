// The Plots screen. The URL holds the whole query, with one line of `filter` per MQTT filter.
import { useLayoutEffect, useState } from 'preact/hooks';
import { formatTime } from '../format/numbers.ts';
import { link, setParams, useParams } from '../state/route.ts';
import { Button, Input, Segmented, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { Card, PageHeader } from '../ui/layout.tsx';
import { Empty } from '../ui/states.tsx';
import type { PlotQuery } from './load.ts';
import { PlotResults } from './plot-results.tsx';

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
  const params = useParams<'filter' | 'field' | 'from' | 'to' | 'kafkaTopic'>();
  const { filter = '', field = '', from = '', to = 'now', kafkaTopic } = params;
  const query: PlotQuery = { filters: filter.split('\n').filter(Boolean), field, from, to, kafkaTopic };
  const [loads, setLoads] = useState(0);
  const [onlyFilter] = query.filters.length === 1 ? query.filters : [];
  return (
    <>
      <PageHeader title="Plots" note="Plot the readings that the log holds for any MQTT topics.">
        {kafkaTopic && (
          <a class="button" href={link('records', { topic: kafkaTopic, mqttFilter: onlyFilter })}>
            Show records
          </a>
        )}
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
    from: readableTime(query.from),
    to: readableTime(query.to),
  };
  const [values, bind, setValues] = useFields(initial);
  // Follows zooming, and the browser's back and forward buttons.
  useLayoutEffect(() => setValues(initial), [JSON.stringify(query)]);
  const { filters, field } = values;
  function submit() {
    const filter = filters.filter(Boolean).join('\n');
    // An unchanged time keeps its exact value, which a local time lacks when the clocks go back.
    const time = (name: 'from' | 'to') =>
      values[name] === initial[name] ? query[name] : values[name].trim();
    const isSameTopic = filter === query.filters.join('\n');
    setParams({ filter, field, from: time('from'), to: time('to'), ...(!isSameTopic && { kafkaTopic: '' }) });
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
          value={filter}
          onChange={(text) => setValues({ ...values, filters: filters.with(index, text) })}
        />
      ))}
      <Input label="Field" placeholder="Any, or a path" {...bind('field')} />
      <Input label="From" placeholder="-24h or 2026-09-01 14:30" {...bind('from')} />
      <Input label="To" placeholder="now" {...bind('to')} />
      <Button kind="quiet" onClick={() => setValues({ ...values, filters: [...filters, ''] })}>
        Add topic
      </Button>
    </Form>
  );
}

function readableTime(time: string): string {
  return /^\d+$/.test(time) ? formatTime(Number(time)) : time;
}
