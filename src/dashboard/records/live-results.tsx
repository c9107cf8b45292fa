import { useLayoutEffect, useState } from 'preact/hooks';
import { formatCount } from '../format/numbers.ts';
import { Button } from '../ui/controls.tsx';
import { Badge } from '../ui/layout.tsx';
import { Empty, Failure } from '../ui/states.tsx';
import { HeldNotice } from './held-notice.tsx';
import type { RecordQuery } from './query.ts';
import { RecordList } from './record-list.tsx';
import { Tail } from './tail.ts';

/** Rendering on a timer keeps its cost independent of the record rate. */
const RENDER_MS = 250;

export function LiveResults({ query, valueBytesMax }: { query: RecordQuery; valueBytesMax: number }) {
  const [tail] = useState(() => new Tail(query, valueBytesMax));
  const [isPaused, setPaused] = useState(false);
  const [, setRendered] = useState('');
  // A layout effect stops the stream at once on Pause, instead of after the next paint.
  useLayoutEffect(() => {
    if (isPaused) return undefined;
    const abort = new AbortController();
    void tail.follow(abort.signal);
    const timer = setInterval(() => setRendered(Object.values(tail).join()), RENDER_MS);
    return () => {
      abort.abort();
      clearInterval(timer);
    };
  }, [tail, isPaused]);
  const state = tail.isConnected ? <Badge tone="good">Live</Badge> : <Badge>Connecting</Badge>;
  const records = tail.records();
  return (
    <>
      {tail.error && <Failure error={tail.error} />}
      {tail.isRecreated && (
        <div class="notice">
          The topic was deleted and created again. The list has the records of the new topic.
        </div>
      )}
      {tail.isHeldBack && <HeldNotice />}
      <RecordList
        topicId={tail.topicId}
        query={query}
        records={records}
        empty={<Empty title="Waiting for records">New records appear here as they arrive.</Empty>}
      >
        <Button onClick={() => setPaused(!isPaused)}>{isPaused ? 'Resume' : 'Pause'}</Button>
        {isPaused ? <Badge>Paused</Badge> : state}
        <span class="muted">
          {formatCount(tail.received)} received
          {tail.dropped > 0 && `, ${formatCount(tail.dropped)} skipped by the rate limit`}
          {tail.deleted > 0 && `, up to ${formatCount(tail.deleted)} deleted before they were read`}
          {tail.hasLatest &&
            tail.received + tail.dropped > records.length &&
            `; the latest ${formatCount(records.length)} are listed`}
        </span>
      </RecordList>
    </>
  );
}
