import { setParams, useParams } from '../state/route.ts';
import { Segmented } from '../ui/controls.tsx';
import { Card, PageHeader, Tabs } from '../ui/layout.tsx';
import { SearchBox } from '../ui/paged-table.tsx';
import { ConsumerDetail } from './consumer-detail.tsx';
import { ConsumerOrder, ConsumerTable } from './consumer-table.tsx';
import { Transactions } from './transactions.tsx';

const PROTOCOLS: Record<string, string> = { '': 'All', kafka: 'Kafka', mqtt: 'MQTT' };

export function Consumers() {
  const { protocol, id } = useParams<'protocol' | 'id'>();
  if (id !== undefined)
    return (
      <ConsumerDetail key={`${protocol}/${id}`} protocol={protocol === 'mqtt' ? 'mqtt' : 'kafka'} id={id} />
    );
  const actions = (
    <>
      <Segmented
        label="Protocol"
        options={PROTOCOLS}
        value={protocol ?? ''}
        onChange={(value) => setParams({ protocol: value })}
      />
      <ConsumerOrder />
      <SearchBox />
    </>
  );
  const list = (
    <Card title="All consumers" actions={actions}>
      <ConsumerTable query={{ protocol }} />
    </Card>
  );
  return (
    <>
      <PageHeader
        title="Consumers"
        note="Kafka consumer groups and MQTT sessions, and how far behind they are."
      />
      <Tabs
        tabs={[
          { id: 'list', title: 'Groups and sessions', content: list },
          { id: 'transactions', title: 'Open transactions', content: <Transactions /> },
        ]}
      />
    </>
  );
}
