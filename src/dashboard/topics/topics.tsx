import { send } from '../api/client.ts';
import { link, navigate, useParams } from '../state/route.ts';
import { Input, Select, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { PageHeader } from '../ui/layout.tsx';
import { TopicDetail } from './topic-detail.tsx';
import { TopicList } from './topic-list.tsx';

const POLICIES = {
  '': 'Default',
  delete: 'Delete',
  compact: 'Compact',
  'compact,delete': 'Compact and delete',
};

export function Topics() {
  const { topic } = useParams<'topic'>();
  if (topic !== undefined) return <TopicDetail key={topic} topic={topic} />;
  return (
    <>
      <PageHeader title="Topics" note="The partitioned logs that store the messages of both protocols.">
        <Action label="Create topic" kind="primary">
          {(close) => <CreateTopic close={close} />}
        </Action>
      </PageHeader>
      <TopicList title="All topics" />
    </>
  );
}

function CreateTopic({ close }: { close(): void }) {
  const [{ topic, partitions, policy, retentionMs }, bind] = useFields({
    topic: '',
    partitions: '',
    policy: '',
    retentionMs: '',
  });
  async function create() {
    const config = { 'cleanup.policy': policy || undefined, 'retention.ms': retentionMs || undefined };
    await send('POST', 'topics', { topic, partitions: partitions ? Number(partitions) : undefined, config });
    navigate(link('topics', { topic }));
  }
  return (
    <Form submit="Create" onSubmit={create} onCancel={close}>
      <Input label="Name" required {...bind('topic')} />
      <div class="fields">
        <Input label="Partitions" type="number" placeholder="Default" {...bind('partitions')} />
        <Select label="Cleanup policy" options={POLICIES} {...bind('policy')} />
        <Input label="Retention (ms)" type="number" placeholder="Default" {...bind('retentionMs')} />
      </div>
    </Form>
  );
}
