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
import { link, useParams } from '../state/route.ts';
import { Segmented } from '../ui/controls.tsx';
import { Card } from '../ui/layout.tsx';
import { Empty } from '../ui/states.tsx';
import { TextBlock } from '../ui/text-block.tsx';

/**
 * @param topic selects the subject when several have the value's schema
 * @param loadAll renders the action for a truncated value of this size
 */
export function ValueViewer({
  title,
  topic,
  value,
  loadAll,
}: {
  title: string;
  value: EncodedValue;
  topic?: string;
  loadAll?(bytes: number): ComponentChildren;
}) {
  const [view, setView] = useState(parseView(useParams<'view'>().view));
  const { text, formats, exceedsLimit, isFromHub } = useMemo(() => {
    const decoded = decodeValue(value, view);
    return { ...decoded, text: renderValue(value, view, decoded) };
  }, [value, view]);
  const { schemaId, textBytes, warning, error } = value.decodedValue ?? {};
  const fullBytes = isFromHub ? textBytes : value.valueBytes;
  function content() {
    if (value.value === null) return <Empty title="Null (tombstone)" />;
    if (value.value === '' && !isFromHub) return <Empty title="Empty" />;
    return text === undefined ? (
      <Empty title={`Not valid ${VIEWS[view]}`} />
    ) : (
      <TextBlock class={view === 'hex' ? 'unwrapped' : ''}>{text}</TextBlock>
    );
  }
  return (
    <Card
      title={title}
      actions={<Segmented<View> label="View" options={VIEWS} value={view} onChange={setView} />}
    >
      {error && <div class="notice warning">Not decoded: {error}.</div>}
      {warning && isFromHub && <div class="notice warning">Partly decoded: {warning}.</div>}
      {fullBytes !== undefined && (
        <div class="notice">
          Showing the start of {formatBytes(fullBytes)}.{loadAll?.(fullBytes)}
        </div>
      )}
      {(formats.length > 0 || schemaId !== undefined) && (
        <small>
          {formats.length > 0 && `Decoded from ${formats.join(' and ')}.`}
          {exceedsLimit && ` Showing the first ${formatBytes(EXPANDED_BYTES_MAX)}.`}{' '}
          {schemaId !== undefined && <a href={link('schemas', { id: schemaId, topic })}>Schema {schemaId}</a>}
        </small>
      )}
      {content()}
    </Card>
  );
}
