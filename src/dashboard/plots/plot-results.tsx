// A loading or finished plot, with its status, chart, table and export.

import { useEffect, useMemo, useState } from 'preact/hooks';
import { CSV_CONTENT_TYPE } from '../../admin/csv.ts';
import { seriesCsv } from '../../admin/series/csv.ts';
import { reloadAll, revision } from '../api/client.ts';
import { formatTime, plural, shorten } from '../format/numbers.ts';
import { BROWSER_ZONE } from '../format/times.ts';
import { HeldNotice } from '../records/held-notice.tsx';
import { LINES_MAX, rankOf } from '../records/measurements.ts';
import { linkWith, navigate, setParams, useParams } from '../state/route.ts';
import { useStore } from '../state/store.ts';
import { Button } from '../ui/controls.tsx';
import { Card } from '../ui/layout.tsx';
import { saveFile } from '../ui/save-file.ts';
import { Empty, Failure, Loading } from '../ui/states.tsx';
import { BandChart } from './band-chart.tsx';
import { lastValueOf, loadPlot, type Plot, type PlotQuery, type Series } from './load.ts';
import { formatStep, rangeParams } from './range.ts';
import { SeriesTable } from './series-table.tsx';

const FIELDS_MAX = 12;
const LABEL_CHARACTERS = 40;

function usePlot(query: PlotQuery) {
  const [plot, setPlot] = useState<Plot>();
  const [outcome, setOutcome] = useState<'running' | 'done' | 'stopped' | Error>('running');
  const abort = useMemo(() => new AbortController(), [useStore(revision)]);
  useEffect(() => {
    async function run() {
      setOutcome('running');
      for await (const step of loadPlot(query, abort.signal)) setPlot(step);
      setOutcome('done');
    }
    run().catch((error: Error) => abort.signal.aborted || setOutcome(error));
    return () => abort.abort();
  }, [abort]);
  function stop() {
    abort.abort();
    setOutcome('stopped');
  }
  return { plot, outcome, stop };
}

export function PlotResults({ query }: { query: PlotQuery }) {
  const { plot, outcome, stop } = usePlot(query);
  const { show, hide = '' } = useParams<'show' | 'hide'>();
  const fields = useMemo(() => fieldsOf(plot?.series ?? []), [plot]);
  const field = show !== undefined && fields.includes(show) ? show : fields[0];
  const series = useMemo(() => plot?.series.filter((one) => nameOf(one) === field) ?? [], [plot, field]);
  // Silent devices must not displace those with readings.
  const drawn = useMemo(
    () => series.toSorted((a, b) => Number(!a.points.length) - Number(!b.points.length)).slice(0, LINES_MAX),
    [series],
  );
  const failure = outcome instanceof Error && <Failure error={outcome} onRetry={reloadAll} />;
  if (plot === undefined) return failure || <Loading />;
  const isRunning = outcome === 'running';
  const { fromMs, toMs, loadedParts, parts, notNumbers, retention, previousFromMs } = plot;
  const timeText = (timeMs: number): string => formatTime(timeMs, 's', plot.timeZone);
  const marginMs = (toMs - fromMs) / 2;
  const endMs = Math.min(toMs + marginMs, Math.max(toMs, Date.now()));
  const reasons = [...plot.partialMessages];
  if (!isRunning && loadedParts < parts) reasons.push('Loading stopped before the start of the range.');
  return (
    <Card>
      <header>
        <div class="row">
          <span class="muted" role="status">
            {timeText(fromMs)} to {timeText(toMs)}, in steps of {formatStep(plot.stepMs)}
            {plot.timeZone !== BROWSER_ZONE.name && `, in ${plot.timeZone}`}
          </span>
          {isRunning && <progress aria-label="Plot progress" value={loadedParts} max={parts} />}
          {isRunning && <Button onClick={stop}>Stop</Button>}
        </div>
        <div class="row">
          <Button onClick={() => setParams(rangeParams({ fromMs: endMs - 4 * marginMs, toMs: endMs }))}>
            Zoom out
          </Button>
          <a
            class="button quiet"
            href={linkWith(rangeParams(plot))}
            title="This plot with a fixed range, to share"
          >
            Permalink
          </a>
          <Button
            kind="quiet"
            disabled={isRunning || series.length === 0}
            onClick={() =>
              saveFile(reasons.length > 0 ? 'plot-partial.csv' : 'plot.csv', CSV_CONTENT_TYPE, [
                ...seriesCsv(series),
              ])
            }
          >
            Download CSV
          </Button>
        </div>
      </header>
      {failure}
      {reasons.length > 0 && (
        <div class="notice warning" role="alert">
          <p>The plot is incomplete. {reasons.join(' ')}</p>
          {!failure && <Button onClick={reloadAll}>Retry</Button>}
        </div>
      )}
      {plot.isHeldBack && <HeldNotice />}
      {retention && (
        <div class="notice">
          <p>
            Retention keeps no readings before {timeText(retention.startMs)}.{' '}
            {retention.suggestedDays === undefined ? (
              'A size limit, a deletion or an earlier setting has removed them.'
            ) : (
              <>
                To keep more from now on, run{' '}
                <code>
                  polylog topics alter {retention.kafkaTopic ?? 'TOPIC'} --config retention.ms=
                  {retention.suggestedDays}d
                </code>
                .
              </>
            )}
          </p>
        </div>
      )}
      {query.field === '' && fields.length > 0 && (
        <div class="measurements">
          <fieldset class="segmented" aria-label="Numeric fields">
            {fields.map(
              (name, index) =>
                (index < FIELDS_MAX || name === field) && (
                  <button
                    key={name}
                    type="button"
                    aria-pressed={name === field}
                    onClick={() => navigate(linkWith({ show: name }), 'replaceState')}
                  >
                    {shorten(name, LABEL_CHARACTERS)}
                  </button>
                ),
            )}
          </fieldset>
        </div>
      )}
      {series.length > 0 ? (
        <>
          <BandChart
            plot={plot}
            series={drawn}
            hidden={hide.split('\n')}
            onHide={(topics) => navigate(linkWith({ hide: topics.join('\n') }), 'replaceState')}
            onZoom={(range) => setParams(rangeParams(range))}
          />
          <small>
            Lines are averages, and bands reach from minimum to maximum. A value holds until the next reading,
            and is dashed during a long silence. Drag across the chart to zoom.
            {series.length > LINES_MAX && ` The chart shows ${LINES_MAX} of ${series.length} topics.`}
          </small>
          <SeriesTable plot={plot} series={series} />
        </>
      ) : isRunning ? (
        <Loading />
      ) : (
        <Empty title="No numbers in this range">
          Choose a longer range, or check the topic and the field.
          {query.field.includes('.') && ' Quote a name that contains a dot, as in air."pm2.5".'}
        </Empty>
      )}
      {previousFromMs !== undefined && (
        <small>Values that were last reported before {timeText(previousFromMs)} may be missing.</small>
      )}
      {notNumbers > 0 && <small>Left out: {plural(notNumbers, 'message')} without a number.</small>}
    </Card>
  );
}

function nameOf({ field }: Series): string {
  return field ?? '(payload)';
}

/** Likely measurements come before identifiers and times, and fields of many topics before rarer ones. */
function fieldsOf(series: readonly Series[]): string[] {
  const fields = new Map<string, { rank: number; topics: number }>();
  for (const one of series) {
    const name = nameOf(one);
    const rank = rankOf(name.slice(name.lastIndexOf('.') + 1), one.points[0]?.max ?? lastValueOf(one));
    fields.set(name, { rank, topics: (fields.get(name)?.topics ?? 0) + 1 });
  }
  return [...fields].sort(([, a], [, b]) => a.rank - b.rank || b.topics - a.topics).map(([name]) => name);
}
