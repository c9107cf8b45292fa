import type { TopicDetail as Detail } from '../../admin/topics/views.ts';
import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { ConsumerOrder, ConsumerTable } from '../consumers/consumer-table.tsx';
import { formatBytes, formatCount, formatUncompressed } from '../format/numbers.ts';
import { link } from '../state/route.ts';
import { Action } from '../ui/dialog.tsx';
import { Card, PageHeader, Stat } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { DeleteTopic } from './delete-topic.tsx';
import { Partitions } from './partitions.tsx';
import { TopicConfig } from './topic-config.tsx';
import { Validation } from './validation.tsx';

export function TopicDetail({ topic }: { topic: string }) {
  const url = path`topics/${topic}`;
  const resource = useApi<Detail>(url);
  const isEditable = resource.data !== undefined && !resource.data.internal && !resource.data.declared;
  return (
    <>
      <PageHeader title={topic} note={<a href={link('topics')}>← All topics</a>}>
        {isEditable && (
          <Action label="Delete topic">{(close) => <DeleteTopic topic={topic} close={close} />}</Action>
        )}
        {resource.data?.internal === false && (
          <a class="button" href={link('schemas', { topic })}>
            View schemas
          </a>
        )}
        {!resource.error && (
          <a class="button primary" href={link('records', { topic })}>
            Browse records
          </a>
        )}
      </PageHeader>
      <Loaded resource={resource}>
        {(data) => (
          <>
            {data.declared && (
              <div class="notice">
                The configuration file manages this topic. Edit the file and reload to change it.
              </div>
            )}
            <div class="stats">
              <Stat label="Records" value={formatCount(data.records, data.recordsBound)} />
              <Stat
                label="Size"
                value={formatBytes(data.bytes)}
                note={formatUncompressed(data.bytes, data.uncompressedBytes)}
              />
              <Stat label="Partition count" value={formatCount(data.partitions)} />
              <Stat label="Cleanup policy" value={data.cleanupPolicy} />
            </div>
            <Partitions topic={data} isEditable={isEditable} />
            {!data.internal && <Validation topic={topic} config={data.config} isEditable={isEditable} />}
            <Card title="Readers" actions={<ConsumerOrder />}>
              <ConsumerTable query={{ topic }} />
            </Card>
            <TopicConfig topic={topic} entries={data.config} isEditable={isEditable} />
          </>
        )}
      </Loaded>
    </>
  );
}
