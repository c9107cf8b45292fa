// Leads from a plot to the records of the same topics and times.
import { useEffect, useState } from 'preact/hooks';
import type { ResolvedFilter } from '../../admin/mqtt/mappings.ts';
import { query } from '../api/client.ts';
import { useRole } from '../api/hooks.ts';
import { UNPLOTTED_FILTERS } from '../records/query.ts';
import { link, navigate, useParams } from '../state/route.ts';
import { Select } from '../ui/controls.tsx';
import type { PlotQuery } from './load.ts';

interface Source {
  topic: string;
  mqttFilter: string;
}

export function RecordsLink({ query }: { query: PlotQuery }) {
  const { from, to } = query;
  const params = useParams();
  const sources = useSources(query);
  const linkTo = ({ topic, mqttFilter }: Source) =>
    link('records', {
      topic,
      mqttFilter: mqttFilter === '#' ? undefined : mqttFilter,
      ...(from && { seek: 'time', at: from }),
      to: to === 'now' ? undefined : to,
      ...Object.fromEntries(UNPLOTTED_FILTERS.map((name) => [name, params[name]])),
    });
  if (sources.length <= 1)
    return sources[0] ? (
      <a class="button" href={linkTo(sources[0])}>
        Show records
      </a>
    ) : null;
  const options = sources.map((source) => [linkTo(source), `${source.mqttFilter} in ${source.topic}`]);
  return (
    <Select
      label="Show records"
      options={{ '': 'Choose…', ...Object.fromEntries(options) }}
      value=""
      onChange={navigate}
    />
  );
}

/** The Kafka topics of each filter. Only a user with a role may resolve a mapping. */
function useSources({ filters, kafkaTopic }: PlotQuery): Source[] {
  const [resolved, setResolved] = useState<{ key: string; sources: Source[] }>();
  const mayResolve = useRole('viewer') && kafkaTopic === undefined;
  const key = filters.join('\n');
  useEffect(() => {
    let isCurrent = mayResolve;
    if (mayResolve)
      void Promise.all(filters.map(sourcesOf)).then(
        (lists) => isCurrent && setResolved({ key, sources: lists.flat() }),
      );
    return () => {
      isCurrent = false;
    };
  }, [key, mayResolve]);
  if (kafkaTopic !== undefined) return filters.map((mqttFilter) => ({ topic: kafkaTopic, mqttFilter }));
  return resolved?.key === key ? resolved.sources : [];
}

/** The plot itself reports an invalid filter. */
function sourcesOf(filter: string): Promise<Source[]> {
  return query<ResolvedFilter>('POST', 'mappings:resolve', { filter }).then(
    ({ topics }) => topics.map(({ topic }) => ({ topic, mqttFilter: filter })),
    () => [],
  );
}
