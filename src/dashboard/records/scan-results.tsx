import { useEffect, useMemo, useState } from 'preact/hooks';
import { reloadAll, revision } from '../api/client.ts';
import { formatCount, plural } from '../format/numbers.ts';
import { useStore } from '../state/store.ts';
import { Button } from '../ui/controls.tsx';
import { toSentence } from '../ui/errors.ts';
import { Pager, usePaging } from '../ui/paged-table.tsx';
import { Empty, Failure, Loading } from '../ui/states.tsx';
import { HeldNotice } from './held-notice.tsx';
import { hasFilter, type RecordQuery } from './query.ts';
import { RecordList } from './record-list.tsx';
import { EMPTY_SCAN, scanRecords } from './scan.ts';

function useScan(query: RecordQuery, cursor: string | undefined, valueBytesMax: number) {
  const [scan, setScan] = useState(EMPTY_SCAN);
  // The range of the first page is that of the whole search.
  const [range, setRange] = useState<string>();
  const [outcome, setOutcome] = useState<'running' | 'done' | 'stopped' | Error>('running');
  const currentRevision = useStore(revision);
  const abort = useMemo(() => new AbortController(), [cursor, valueBytesMax, currentRevision]);
  useEffect(() => {
    async function run() {
      setScan(EMPTY_SCAN);
      setOutcome('running');
      for await (const step of scanRecords(query, { cursor, valueBytesMax }, abort.signal)) {
        setScan(step);
        if (cursor === undefined) setRange(step.range);
      }
      setOutcome('done');
    }
    run().catch((error: Error) => abort.signal.aborted || setOutcome(error));
    return () => abort.abort();
  }, [abort]);
  function stop() {
    abort.abort();
    setOutcome('stopped');
  }
  return { ...scan, range, outcome, stop };
}

export function ScanResults({ query, valueBytesMax }: { query: RecordQuery; valueBytesMax: number }) {
  const paging = usePaging(query.topic);
  const {
    records,
    scannedOffsets,
    remainingOffsets,
    next,
    range,
    warning,
    heldPartitions,
    topicId,
    outcome,
    stop,
  } = useScan(query, paging.cursors.at(-1), valueBytesMax);
  const total = scannedOffsets + remainingOffsets;
  const isRunning = outcome === 'running';
  const empty = hasFilter(query) ? (
    <Empty title="No matching records">Change the filters or start earlier.</Empty>
  ) : (
    <Empty title="No records in this range" />
  );
  return (
    <>
      {outcome instanceof Error && <Failure error={outcome} onRetry={reloadAll} />}
      {warning && <div class="notice">{toSentence(warning)}</div>}
      {heldPartitions && <HeldNotice />}
      {(records.length > 0 || !(outcome instanceof Error)) && (
        <RecordList
          query={query}
          records={records}
          range={range}
          topicId={topicId}
          empty={isRunning ? <Loading /> : empty}
        >
          <strong>
            {plural(records.length, 'record')}
            {(next || paging.cursors.length > 0) && !isRunning && ' on this page'}
          </strong>
          <span class="muted" role="status">
            {outcome === 'stopped' ? 'Stopped after' : 'Scanned'} {formatCount(scannedOffsets)} of{' '}
            {plural(total, 'offset')}
          </span>
          {isRunning && <progress aria-label="Scan progress" value={scannedOffsets} max={total || 1} />}
          {isRunning && <Button onClick={stop}>Stop</Button>}
        </RecordList>
      )}
      <Pager {...paging} next={isRunning ? null : next} />
    </>
  );
}
