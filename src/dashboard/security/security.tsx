import { session } from '../api/client.ts';
import { useStore } from '../state/store.ts';
import { Card, PageHeader, Tabs } from '../ui/layout.tsx';
import { AccessTester } from './access-tester.tsx';
import { Rules } from './rules.tsx';
import { Users } from './users.tsx';

export function Security() {
  const isEnabled = useStore(session)?.security;
  return (
    <>
      <PageHeader title="Security" note="One set of users and access rules for Kafka, MQTT and HTTP." />
      {isEnabled ? (
        <Tabs
          tabs={[
            { id: 'users', title: 'Users', content: <Users /> },
            { id: 'rules', title: 'Rules', content: <Rules /> },
            { id: 'tester', title: 'Access tester', content: <AccessTester /> },
          ]}
        />
      ) : (
        <Card title="Security is off">
          <p class="muted">
            Anyone who can reach a listener has full access. To require a login, set <code>auth</code> on the
            listeners, or generate a configuration with TLS and an administrator:
          </p>
          <pre>polylog init --secure</pre>
        </Card>
      )}
    </>
  );
}
