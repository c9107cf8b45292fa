import { send } from '../api/changes.ts';
import { checkKafkaTopic } from '../format/names.ts';
import { link, navigate, useParams } from '../state/route.ts';
import { Input, Select, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { PageHeader } from '../ui/layout.tsx';
import { POLICIES, SettingInput } from './setting-input.tsx';
import { toConfigValue } from './settings.ts';
import { TopicDetail } from './topic-detail.tsx';
import { TopicList } from './topic-list.tsx';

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
  const [{ topic, partitions, policy, retention }, bind] = useFields({
    topic: '',
    partitions: '',
    policy: '',
    retention: '',
  });
  async function create() {
    const config = {
      'cleanup.policy': policy || undefined,
      'retention.ms': retention ? toConfigValue('retention.ms', retention) : undefined,
    };
    await send('POST', 'topics', { topic, partitions: partitions ? Number(partitions) : undefined, config });
    navigate(link('topics', { topic }));
  }
  return (
    <Form submit="Create" onSubmit={create} onCancel={close}>
      <Input label="Name" required check={checkKafkaTopic} {...bind('topic')} />
      <div class="fields">
        <Input label="Partitions" type="number" placeholder="Default" {...bind('partitions')} />
        <Select label="Cleanup policy" options={{ '': 'Default', ...POLICIES }} {...bind('policy')} />
      </div>
      <SettingInput setting="retention.ms" label="Retention" placeholder="Default" {...bind('retention')} />
    </Form>
  );
}
