import type { HistoryItem } from '../../admin/monitoring/overview-routes.ts';
import { formatBytes } from '../format/numbers.ts';
import { Chart } from '../ui/chart.tsx';
import { Card, PROTOCOL_NAMES } from '../ui/layout.tsx';

type ProtocolMetric = 'appended' | 'delivered' | 'connections';

export function HistoryCharts({ samples }: { samples: readonly HistoryItem[] }) {
  const timesMs = samples.map(({ atMs }) => atMs);
  const byProtocol = (metric: ProtocolMetric) =>
    (['kafka', 'mqtt', 'http'] as const).map((protocol) => ({
      label: PROTOCOL_NAMES[protocol],
      color: protocol,
      values: samples.map((sample) => sample[metric][protocol]),
    }));
  const single = (label: string, metric: 'logBytes' | 'worstUnread') => [
    { label, color: 'accent', values: samples.map((sample) => sample[metric]) },
  ];
  const charts = [
    { label: 'Incoming records per second', series: byProtocol('appended') },
    { label: 'Outgoing records per second', series: byProtocol('delivered') },
    { label: 'Connections', series: byProtocol('connections') },
    { label: 'Log size', series: single('Size', 'logBytes'), format: formatBytes },
    { label: 'Highest lag', series: single('Records', 'worstUnread') },
  ].map((chart) => (
    <Card key={chart.label} title={chart.label}>
      <Chart timesMs={timesMs} {...chart} />
    </Card>
  ));
  return (
    <>
      <div class="columns">{charts.slice(0, 2)}</div>
      <div class="columns">{charts.slice(2)}</div>
    </>
  );
}
