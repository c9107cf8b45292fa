import type { ComponentChildren } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { EncodedValue } from '../api/types.ts';
import { formatBytes } from '../format/numbers.ts';
import {
  decodeValue,
  EXPANDED_BYTES_MAX,
  parseView,
  renderValue,
  VIEWS,
  type View,
} from '../format/payload.ts';
import { useParams } from '../state/route.ts';
import { Segmented } from '../ui/controls.tsx';
import { Card } from '../ui/layout.tsx';
import { Empty } from '../ui/states.tsx';

/** @param children actions offered for a truncated value */
export function ValueViewer({
  title,
  value,
  children,
}: {
  title: string;
  value: EncodedValue;
  children?: ComponentChildren;
}) {
  const [view, setView] = useState(parseView(useParams<'view'>().view));
  const { text, formats, exceedsLimit } = useMemo(() => {
    const decoded = decodeValue(value, view);
    return { ...decoded, text: renderValue(value, view, decoded) };
  }, [value, view]);
  function content() {
    if (value.value === null) return <Empty title="Null (tombstone)" />;
    if (value.value === '') return <Empty title="Empty" />;
    return text === undefined ? (
      <Empty title={`Not valid ${VIEWS[view]}`} />
    ) : (
      <pre class={view === 'hex' ? 'unwrapped' : ''}>{text}</pre>
    );
  }
  return (
    <Card
      title={title}
      actions={<Segmented<View> label="View" options={VIEWS} value={view} onChange={setView} />}
    >
      {value.valueBytes !== undefined && (
        <div class="notice">
          Showing the start of {formatBytes(value.valueBytes)}.{children}
        </div>
      )}
      {formats.length > 0 && (
        <small>
          Decoded from {formats.join(' and ')}.
          {exceedsLimit && ` Showing the first ${formatBytes(EXPANDED_BYTES_MAX)}.`}
        </small>
      )}
      {content()}
    </Card>
  );
}
