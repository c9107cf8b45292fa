import { useParams } from '../state/route.ts';
import { Action } from '../ui/dialog.tsx';
import { PageHeader, Tabs } from '../ui/layout.tsx';
import { Bridges } from './bridges.tsx';
import { ClearRetained } from './clear-retained.tsx';
import { Retained, RetainedMessage } from './retained.tsx';
import { TopicTree } from './topic-tree.tsx';

export function Mqtt() {
  const { filter = '', retained } = useParams<'filter' | 'retained'>();
  return (
    <>
      <PageHeader title="MQTT" note="Topics, retained messages and bridges.">
        <Action label="Clear retained" title="Clear retained messages">
          {(close) => <ClearRetained initialFilter={filter} close={close} />}
        </Action>
      </PageHeader>
      <Tabs
        tabs={[
          { id: 'tree', title: 'Topic tree', content: <TopicTree /> },
          { id: 'retained', title: 'Retained', content: <Retained /> },
          { id: 'bridges', title: 'Bridges', content: <Bridges /> },
        ]}
      />
      {retained && <RetainedMessage topic={retained} />}
    </>
  );
}
