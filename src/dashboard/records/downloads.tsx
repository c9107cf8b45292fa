import { useEffect, useState } from 'preact/hooks';
import type { LogRecord } from '../api/types.ts';
import { formatBytes, plural } from '../format/numbers.ts';
import { Button, Segmented } from '../ui/controls.tsx';
import { Failure } from '../ui/states.tsx';
import { type DownloadFormat, type DownloadProgress, download } from './download.ts';
import type { RecordQuery } from './query.ts';

const SCOPES = { all: 'All matches', listed: 'Only the listed' };

export function Downloads({
  query,
  listed,
  range,
  topicId,
}: {
  query: RecordQuery;
  listed: readonly LogRecord[];
  range: string | undefined;
  topicId: string | undefined;
}) {
  const [scope, setScope] = useState<keyof typeof SCOPES>('all');
  const [running, setRunning] = useState<AbortController>();
  const [progress, setProgress] = useState<DownloadProgress>();
  const [error, setError] = useState<Error>();
  const [warning, setWarning] = useState<string>();
  useEffect(() => () => running?.abort(), [running]);
  async function start(format: DownloadFormat) {
    const abort = new AbortController();
    setRunning(abort);
    setError(undefined);
    setWarning(undefined);
    setProgress({ records: 0, bytes: 0 });
    try {
      const selection = { topicId, listed, range: scope === 'all' ? range : undefined };
      setWarning(
        await download(query, { format, ...selection, signal: abort.signal, onProgress: setProgress }),
      );
    } catch (thrown) {
      setProgress(undefined);
      if (!abort.signal.aborted) setError(thrown as Error);
    }
    setRunning(undefined);
  }
  if (listed.length === 0 && running === undefined) return null;
  return (
    <>
      <div class="row">
        {range !== undefined && (
          <Segmented<keyof typeof SCOPES>
            label="Records to download"
            options={SCOPES}
            value={scope}
            onChange={setScope}
          />
        )}
        {(['csv', 'ndjson'] as const).map((format) => (
          <Button key={format} kind="quiet" disabled={running !== undefined} onClick={() => start(format)}>
            Download {format.toUpperCase()}
          </Button>
        ))}
        {progress && (
          <span class="muted">
            {running ? 'Reading:' : 'Saved'} {plural(progress.records, 'record')},{' '}
            {formatBytes(progress.bytes)}
          </span>
        )}
        {running && <progress aria-label="Download progress" value={progress?.share ?? 0} />}
        {running && <Button onClick={() => running.abort()}>Cancel download</Button>}
      </div>
      {warning && (
        <div class="notice warning" role="alert">
          {warning}
        </div>
      )}
      {error && <Failure error={error} />}
    </>
  );
}
