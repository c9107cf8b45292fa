import { useState } from 'preact/hooks';
import type { Page } from '../../admin/http/paging.ts';
import type { CreatedToken, TokenItem } from '../../admin/security/users.ts';
import { send } from '../api/changes.ts';
import { path, reloadAll } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatTime } from '../format/numbers.ts';
import { parseQuantity } from '../format/quantities.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Input, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { QuantityInput } from '../ui/quantity.tsx';
import { Loaded } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';

export function Tokens({ user, close }: { user: string; close(): void }) {
  const tokens = useApi<Page<TokenItem>>(path`users/${user}/tokens`, 0);
  const [{ label, expiresAtMs: lifetime }, bind] = useFields({ label: '', expiresAtMs: '' });
  const [secret, setSecret] = useState<string>();
  async function create() {
    const expiresAtMs = lifetime ? Date.now() + parseQuantity('duration', lifetime) : null;
    setSecret((await send<CreatedToken>('POST', path`users/${user}/tokens`, { label, expiresAtMs })).token);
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
                cell: ({ id, label: name }) => (
                  <Confirm
                    label="Revoke"
                    title="Revoke token"
                    kind="quiet"
                    onConfirm={(commit) => commit('DELETE', path`users/${user}/tokens/${id}`)}
                  >
                    This revokes 1 token of <b>{user}</b>: <b>{name || id}</b>. Programs that use it lose
                    access.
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
          <QuantityInput
            kind="duration"
            label="Lifetime"
            placeholder="Unlimited, or 90d"
            {...bind('expiresAtMs')}
          />
        </div>
      </Form>
    </>
  );
}
