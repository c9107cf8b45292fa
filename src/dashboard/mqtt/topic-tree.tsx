// The MQTT topic hierarchy. Each level is loaded when it is expanded.
import { useState } from 'preact/hooks';
import { useApi } from '../api/hooks.ts';
import type { EncodedValue, Page, Position } from '../api/types.ts';
import { formatTime } from '../format/numbers.ts';
import { previewValue } from '../format/payload.ts';
import { recordLink } from '../records/query.ts';
import { ValueViewer } from '../records/value-viewer.tsx';
import { linkWith, setParams, useParams, withQuery } from '../state/route.ts';
import { Input } from '../ui/controls.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { Pager, usePaging } from '../ui/paged-table.tsx';
import { Empty, Loaded } from '../ui/states.tsx';

interface TreeNode {
  topic: string;
  hasChildren: boolean;
  latest: (Position & EncodedValue & { timestampMs: number }) | null;
  retained: EncodedValue | null;
}

const POLL_MS = 5000;

export function TopicTree() {
  const { root, retained } = useParams<'root' | 'retained'>();
  const [draft, setDraft] = useState(root ?? '');
  return (
    <Card title="Retained and recently published topics">
      <Form inline submit="Go" onSubmit={() => setParams({ root: draft })}>
        <Input label="Start at" placeholder="The root, or plant/7" value={draft} onChange={setDraft} />
      </Form>
      <div class="tree">
        <Level parent={root} />
      </div>
      {retained && <RetainedMessage topic={retained} />}
    </Card>
  );
}

function Level({ parent }: { parent: string | undefined }) {
  const url = withQuery('mqtt/topics', { parent });
  const paging = usePaging(url);
  const page = useApi<Page<TreeNode> & { partial: boolean }>(
    withQuery(url, { cursor: paging.cursors.at(-1) }),
    POLL_MS,
  );
  return (
    <Loaded resource={page}>
      {({ items, next, partial }) => (
        <>
          {items.length === 0 && (
            <Empty title="No topics here">Topics appear when a message is published or retained.</Empty>
          )}
          <ul>
            {items.map((node) => (
              <Branch key={node.topic} {...node} />
            ))}
          </ul>
          {partial && (
            <p class="notice">
              This level is too large to search completely. Start at a deeper topic to see the rest.
            </p>
          )}
          <Pager {...paging} next={next} />
        </>
      )}
    </Loaded>
  );
}

function Branch({ topic, hasChildren, latest, retained }: TreeNode) {
  const [isOpen, setOpen] = useState(false);
  const name = topic.slice(topic.lastIndexOf('/') + 1) || '(empty level)';
  return (
    <li>
      <div class="node">
        {hasChildren ? (
          <button type="button" class="level" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            {name}
          </button>
        ) : (
          <span class="level">{name}</span>
        )}
        {latest && (
          <a class="mono" title="Open the latest record" href={recordLink(latest)}>
            {previewValue(latest) || '(empty)'}
          </a>
        )}
        {retained && (
          <a class="mono muted retained" href={linkWith({ retained: topic })}>
            <Badge tone="mqtt">retained</Badge> {retained.value !== latest?.value && previewValue(retained)}
          </a>
        )}
        {latest && <small class="optional">{formatTime(latest.timestampMs)}</small>}
      </div>
      {isOpen && hasChildren && (
        <div class="children">
          <Level parent={topic} />
        </div>
      )}
    </li>
  );
}

function RetainedMessage({ topic }: { topic: string }) {
  const page = useApi<Page<EncodedValue & { timestampMs: number }>>(
    withQuery('mqtt/retained', { filter: topic, limit: 1 }),
    0,
  );
  return (
    <Dialog wide title={topic} onClose={() => setParams({ retained: '' })}>
      <Loaded resource={page}>
        {({ items: [message] }) =>
          message ? (
            <ValueViewer title={`Retained at ${formatTime(message.timestampMs)}`} value={message} />
          ) : (
            <Empty title="No retained message" />
          )
        }
      </Loaded>
    </Dialog>
  );
}
