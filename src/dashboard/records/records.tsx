import { useState } from 'preact/hooks';
import { useRole } from '../api/hooks.ts';
import { link, setParams, useParams } from '../state/route.ts';
import { TopicList } from '../topics/topic-list.tsx';
import { Segmented } from '../ui/controls.tsx';
import { Card, PageHeader } from '../ui/layout.tsx';
import { LiveResults } from './live-results.tsx';
import { plotLink, useRecordQuery } from './query.ts';
import { QueryForm } from './query-form.tsx';
import { RecordDetail } from './record-detail.tsx';
import { ScanResults } from './scan-results.tsx';

/** Lists hold only the start of each value. A plot needs more, and so does a tail, which cannot read again. */
const LISTED_BYTES = 1024;
const PLOTTED_BYTES = 16 * 1024;

export function Records() {
  const query = useRecordQuery();
  const { live, plot, record, topicId } = useParams<'live' | 'plot' | 'record' | 'topicId'>();
  const [searches, setSearches] = useState(0);
  const isViewer = useRole('viewer');
  const { topic } = query;
  const Results = live ? LiveResults : ScanResults;
  return (
    <>
      <PageHeader title="Records" note="Search a topic, and open a record to see its Kafka and MQTT forms.">
        {topic && isViewer && (
          <a class="button" href={link('topics', { topic })}>
            Topic details
          </a>
        )}
        {topic && (
          <a class="button" href={plotLink(query)}>
            Plot history
          </a>
        )}
        <Segmented
          label="Mode"
          options={{ browse: 'Browse', live: 'Live tail' }}
          value={live ? 'live' : 'browse'}
          onChange={(mode) => setParams({ live: mode === 'live' ? 1 : '' })}
        />
      </PageHeader>
      <Card>
        <QueryForm query={query} isLive={Boolean(live)} onSearch={() => setSearches(searches + 1)} />
      </Card>
      {topic && (
        <Results
          key={JSON.stringify([query, searches])}
          query={query}
          valueBytesMax={plot || live ? PLOTTED_BYTES : LISTED_BYTES}
        />
      )}
      {!topic && <TopicList title="Choose a topic" />}
      {topic && record && <RecordDetail key={record} topic={topic} topicId={topicId} id={record} />}
    </>
  );
}
