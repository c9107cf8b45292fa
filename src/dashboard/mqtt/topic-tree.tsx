// The MQTT topic hierarchy. Each level is loaded when it is expanded.
import { useEffect, useRef, useState } from 'preact/hooks';
import { parseSparkplugTopic, siblingTopic } from '../../../protocols/mapping/sparkplug-topic.ts';
import type { TreeLevel, TreeNode } from '../../admin/mqtt/topic-tree.ts';
import { useApi, useDebounced } from '../api/hooks.ts';
import { formatAge, formatTime, plural } from '../format/numbers.ts';
import { previewText } from '../format/payload-preview.ts';
import { HeldNotice } from '../records/held-notice.tsx';
import { recordLink } from '../records/query.ts';
import { link, linkWith, navigate, setParams, useParams, withQuery } from '../state/route.ts';
import { Input } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { Pager, SearchBox } from '../ui/paged-table.tsx';
import { Empty, Loaded } from '../ui/states.tsx';

const POLL_MS = 5000;
/** Each expanded level is polled, so expanding another one folds the oldest. */
const OPEN_LEVELS_MAX = 30;

const PARTIAL_NOTICES: Record<string, string> = {
  indexing: 'The hub is still indexing older records, so quiet topics may be missing.',
  unavailable: 'A partition cannot be read, so values may be missing or outdated.',
  'memory-limit': 'The index of last values is full, so some topics are missing.',
};

/** With the `open` parameter, these restore the tree when the user comes back from another screen. */
const cursorsByUrl = new Map<string, string[]>();
let visitedTopic: string | undefined;

export function TopicTree() {
  const { root, search } = useParams<'root' | 'search'>();
  const find = useDebounced(search);
  const [draft, setDraft] = useState(root ?? '');
  const url = withQuery('mqtt/topics', { parent: root, find });
  return (
    <Card title="Topics and their last values" actions={<SearchBox />}>
      <Form inline submit="Go" onSubmit={() => setParams({ root: draft })}>
        <Input label="Start at" placeholder="The root, or plant/7" value={draft} onChange={setDraft} />
      </Form>
      <div class="tree">
        <Level key={url} url={url} isSearch={find !== undefined} isTop />
      </div>
    </Card>
  );
}

/** The URL lists the expanded topics, each followed by `+`, which no topic contains. */
function useOpenState(topic: string): [boolean, () => void] {
  const topics = (useParams<'open'>().open ?? '').split('+').slice(0, -1);
  const isOpen = topics.includes(topic);
  function toggle() {
    const changed = isOpen ? topics.filter((other) => other !== topic) : [...topics, topic];
    const open = changed
      .slice(-OPEN_LEVELS_MAX)
      .map((name) => `${name}+`)
      .join('');
    navigate(linkWith({ open }), 'replaceState');
  }
  return [isOpen, toggle];
}

function Level({
  url,
  isSearch = false,
  isTop = false,
}: {
  url: string;
  isSearch?: boolean;
  isTop?: boolean;
}) {
  const [cursors, setCursors] = useState(cursorsByUrl.get(url) ?? []);
  function turnPage(changed: string[]) {
    cursorsByUrl.set(url, changed);
    setCursors(changed);
  }
  const page = useApi<TreeLevel>(withQuery(url, { cursor: cursors.at(-1) }), POLL_MS);
  return (
    <Loaded resource={page}>
      {({ items, next, partial, partialReason, isHeldBack }) => (
        <>
          {items.length === 0 && (
            <Empty title={isSearch ? 'No matching topics' : 'No topics here'}>
              Topics appear when a message is published or retained.
            </Empty>
          )}
          <ul>
            {items.map((node) => (
              <Branch key={node.topic} node={node} isSearch={isSearch} />
            ))}
          </ul>
          {partial && (
            <p class="notice">
              {PARTIAL_NOTICES[partialReason ?? ''] ??
                'This level is too large to search completely. Start at a deeper topic to see the rest.'}
            </p>
          )}
          <Pager cursors={cursors} onChange={turnPage} next={next} />
          {isTop && isHeldBack && <HeldNotice />}
        </>
      )}
    </Loaded>
  );
}

function Branch({ node, isSearch }: { node: TreeNode; isSearch: boolean }) {
  const { topic, hasChildren, topics, recentMessages, kafkaTopic, latest, retained } = node;
  const [isOpen, toggle] = useOpenState(topic);
  const row = useRef<HTMLLIElement>(null);
  useEffect(() => {
    if (topic !== visitedTopic) return;
    visitedTopic = undefined;
    row.current?.scrollIntoView({ block: 'center' });
  }, []);
  const name = isSearch ? topic : topic.slice(topic.lastIndexOf('/') + 1) || '(empty level)';
  const sparkplug = parseSparkplugTopic(topic);
  // The values of a birth are in the series of its data topic.
  const filter = sparkplug?.kind === 'BIRTH' ? `${topic}\n${siblingTopic(sparkplug, 'DATA')}` : topic;
  const history = kafkaTopic && {
    href: link('plots', { filter, kafkaTopic }),
    title: 'Plot the history',
    onClick: () => {
      visitedTopic = topic;
    },
  };
  return (
    <li ref={row}>
      <div class="node">
        {hasChildren ? (
          <button type="button" class="level" aria-expanded={isOpen} onClick={toggle}>
            {name}
          </button>
        ) : (
          <a class="level" {...history}>
            {name}
          </a>
        )}
        {hasChildren && history && (
          <a class="history" {...history}>
            History
          </a>
        )}
        {latest && (
          <a class="mono" title="Open the latest record" href={recordLink(latest)}>
            {previewText(latest)}
          </a>
        )}
        {retained && (
          <a class="mono muted retained" href={linkWith({ retained: topic })}>
            <Badge tone="mqtt">retained</Badge> {retained.value !== latest?.value && previewText(retained)}
          </a>
        )}
        {hasChildren && (
          <small>
            {node.hasMoreTopics && 'over '}
            {plural(topics, 'topic')}
          </small>
        )}
        {recentMessages > 0 && (
          <small
            class="optional"
            title="Counted in a sample of the newest records, which differs for each level"
          >
            at least {plural(recentMessages, 'recent message')}
          </small>
        )}
        {latest && (
          <small class="age" title={formatTime(latest.timestampMs)}>
            {formatAge(latest.timestampMs)}
          </small>
        )}
      </div>
      {isOpen && hasChildren && (
        <div class="children">
          <Level url={withQuery('mqtt/topics', { parent: topic })} />
        </div>
      )}
    </li>
  );
}
