import type { Page } from '../../admin/http/paging.ts';
import type { RuleItem } from '../../admin/security/rules.ts';
import type { UserItem } from '../../admin/security/users.ts';
import { path, send } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { plural } from '../format/numbers.ts';
import { withQuery } from '../state/route.ts';
import { Input, Select, useFields } from '../ui/controls.tsx';
import { Action, Confirm } from '../ui/dialog.tsx';
import { Confirmation, Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { ConnectedClients } from './connected-clients.tsx';
import { describeRule } from './rule-model.ts';
import { Tokens } from './tokens.tsx';

const RULES_MAX = 1000;
const ROLES = {
  '': 'None: access rules only',
  viewer: 'Viewer: reads everything',
  operator: 'Operator: also writes and manages',
  admin: 'Admin: also manages security',
};

const COLUMNS: Column<UserItem>[] = [
  { title: 'User', class: 'fill', cell: ({ name }) => name },
  { title: 'Role', cell: ({ role }) => <Badge tone={role ? 'kafka' : undefined}>{role ?? 'none'}</Badge> },
  { title: 'Password', class: 'optional muted', cell: ({ hasPassword }) => (hasPassword ? 'set' : 'none') },
  {
    title: 'Source',
    class: 'optional muted',
    cell: ({ source }) => (source === 'file' ? 'config file' : 'API'),
  },
  { title: 'Tokens', class: 'optional number', cell: ({ tokens }) => tokens.length },
  { title: '', class: 'number actions', cell: (user) => <UserActions user={user} /> },
];

export function Users() {
  const add = (
    <Action label="Add user" kind="primary">
      {(close) => <UserForm close={close} />}
    </Action>
  );
  return (
    <Card
      title="Users"
      actions={
        <>
          <SearchBox />
          {add}
        </>
      }
    >
      <PagedTable
        url="users"
        columns={COLUMNS}
        keyOf={({ name }) => name}
        empty={<Empty title="No users" />}
      />
    </Card>
  );
}

function UserActions({ user }: { user: UserItem }) {
  const { name, source } = user;
  return (
    <>
      {source === 'runtime' && (
        <>
          <Action label="Edit" title={`Edit ${name}`} kind="quiet">
            {(close) => <UserForm user={user} close={close} />}
          </Action>
          <Confirm
            label="Delete"
            title="Delete user"
            kind="quiet"
            onConfirm={() => send('DELETE', path`users/${name}`)}
          >
            This deletes <b>{name}</b> and its {plural(user.tokens.length, 'token')}, and ends its
            connections. <ConnectedClients user={name} />{' '}
            {user.isDevice ? 'Its access rules remain.' : <RulesOfUser user={name} />}
          </Confirm>
        </>
      )}
      <Action label="Tokens" title={`API tokens of ${name}`} kind="quiet">
        {(close) => <Tokens user={name} close={close} />}
      </Action>
    </>
  );
}

/** Says what a deletion does to the user's rules. */
function RulesOfUser({ user }: { user: string }) {
  const { data } = useApi<Page<RuleItem>>(withQuery('access/rules', { user, limit: RULES_MAX }), 0);
  if (!data?.items.length) return null;
  const kept = data.items.filter(
    ({ source, effect, reserves }) => source === 'file' || effect === 'deny' || reserves,
  );
  return (
    <>
      It also deletes {data.next && 'at least '}
      {plural(data.items.length - kept.length, 'access rule')}.
      {kept.length > 0 && ` These remain: ${kept.map(describeRule).join('; ')}.`}
    </>
  );
}

function UserForm({ user, close }: { user?: UserItem; close(): void }) {
  const [{ name, password, role }, bind] = useFields({
    name: user?.name ?? '',
    password: '',
    role: String(user?.role ?? ''),
  });
  const change = { role: role || null, password: password || undefined };
  function save() {
    if (user === undefined) return send('POST', 'users', { name, ...change }).then(close);
    const run = () => send('PATCH', path`users/${name}`, change).then(close);
    if (password === '') return run();
    const effect = (
      <p>
        Programs that use the old password of <b>{name}</b> lose access. <ConnectedClients user={name} />
      </p>
    );
    return new Confirmation({ label: 'Change password', effect, run });
  }
  return (
    <Form submit="Save" onSubmit={save} onCancel={close}>
      {!user && <Input label="Name" required {...bind('name')} />}
      <Input
        label="Password"
        type="password"
        autocomplete="new-password"
        placeholder={user ? 'Unchanged' : 'None'}
        {...bind('password')}
      />
      <Select label="Role" options={ROLES} {...bind('role')} />
    </Form>
  );
}
