import { useState } from 'preact/hooks';
import { path, reloadAll, send } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import type { Page } from '../api/types.ts';
import { formatTime } from '../format/numbers.ts';
import { Input, useFields } from '../ui/controls.tsx';
import { Confirm } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { Loaded } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';

const DAY_MS = 86_400_000;

export function Tokens({ user, close }: { user: string; close(): void }) {
  const url = path`users/${user}/tokens`;
  const tokens = useApi<Page<{ id: string; label: string; expiresAtMs: number | null }>>(url, 0);
  const [{ label, days }, bind] = useFields({ label: '', days: '' });
  const [secret, setSecret] = useState<string>();
  async function create() {
    const expiresAtMs = days ? Date.now() + Number(days) * DAY_MS : null;
    setSecret((await send<{ token: string }>('POST', url, { label, expiresAtMs })).token);
    reloadAll();
  }
  if (secret !== undefined) {
    return (
      <Form submit="Done" onSubmit={close}>
        <p>Copy the token now. It cannot be shown again.</p>
        <pre>{secret}</pre>
      </Form>
    );
  }
  return (
    <>
      <Loaded resource={tokens}>
        {({ items }) => (
          <Table
            rows={items}
            keyOf={({ id }) => id}
            columns={[
              { title: 'Label', class: 'fill', cell: (token) => token.label || token.id },
              {
                title: 'Expires',
                cell: ({ expiresAtMs }) => (expiresAtMs === null ? 'never' : formatTime(expiresAtMs)),
              },
              {
                title: '',
                cell: ({ id }) => (
                  <Confirm
                    label="Revoke"
                    title="Revoke token"
                    kind="quiet"
                    onConfirm={() => send('DELETE', url + path`/${id}`)}
                  >
                    Programs that use this token lose access.
                  </Confirm>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      <Form submit="Create token" onSubmit={create} onCancel={close}>
        <div class="fields">
          <Input label="Label" {...bind('label')} />
          <Input label="Lifetime (days)" type="number" placeholder="Unlimited" {...bind('days')} />
        </div>
      </Form>
    </>
  );
}
