import type { UserDeletion, UserItem } from '../../admin/security/users.ts';
import { send } from '../api/changes.ts';
import { get, path, session } from '../api/client.ts';
import { RemoveDevice } from '../devices/remove-device.tsx';
import { checkTrimmed } from '../format/names.ts';
import { plural } from '../format/numbers.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Input, Select, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Confirmation, Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { ConnectedClients } from './connected-clients.tsx';
import { describeRule } from './rule-model.ts';
import { Tokens } from './tokens.tsx';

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
          {user.isDevice ? (
            <RemoveDevice name={name} label="Delete" kind="quiet" />
          ) : (
            <DeleteUser name={name} />
          )}
        </>
      )}
      <Action label="Tokens" title={`API tokens of ${name}`} kind="quiet">
        {(close) => <Tokens user={name} close={close} />}
      </Action>
    </>
  );
}

type DeletionPreview = UserItem & UserDeletion;

function DeleteUser({ name }: { name: string }) {
  const preview = async (): Promise<DeletionPreview> => ({
    ...(await get<UserItem>(path`users/${name}`)),
    ...(await get<UserDeletion>(path`users/${name}/deletion-preview`)),
  });
  return (
    <Confirm
      label="Delete"
      title="Delete user"
      kind="quiet"
      preview={preview}
      onConfirm={(commit, { tokens, deletedRules }) =>
        commit('DELETE', path`users/${name}`, undefined, { confirmed: tokens.length + deletedRules.length })
      }
    >
      {({ tokens, deletedRules, keptRules }: DeletionPreview) => (
        <p>
          This deletes <b>{name}</b> and its {plural(tokens.length, 'token')}, and ends its connections.{' '}
          {name === session.value?.user && <b>This is your own login. </b>}
          <ConnectedClients user={name} />
          {deletedRules.length > 0 && ` It also deletes ${plural(deletedRules.length, 'access rule')}.`}
          {keptRules.length > 0 && ` These remain: ${keptRules.map(describeRule).join('; ')}.`}
        </p>
      )}
    </Confirm>
  );
}

/** Undefined if the role stays. */
function describeRoleChange({ name, role: before, isDevice }: UserItem, role: string): string | undefined {
  if (role === (before ?? '')) return undefined;
  const change = `The role of ${name} changes from ${before ?? 'none'} to ${role || 'none'}.`;
  if (name === session.value?.user)
    return `${change} This is your own login: you lose access to this page, and only another admin can undo it.`;
  return isDevice && role !== ''
    ? `${change} This is a device: anyone who has it, or its password, gets this role over the whole hub.`
    : change;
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
    const roleChange = describeRoleChange(user, role);
    if (password === '' && roleChange === undefined) return close();
    // An unchanged role is not sent, because someone else may have changed it meanwhile.
    const body = roleChange ? change : { password };
    return new Confirmation({
      label: roleChange ? 'Change role' : 'Change password',
      effect: (
        <p>
          {roleChange}{' '}
          {password !== '' && (
            <>
              Programs that use the old password of <b>{name}</b> lose access.{' '}
            </>
          )}
          <ConnectedClients user={name} />
        </p>
      ),
      run: (commit) => commit('PATCH', path`users/${name}`, body).then(close),
    });
  }
  return (
    <Form submit="Save" onSubmit={save} onCancel={close}>
      {!user && <Input label="Name" required check={checkTrimmed} {...bind('name')} />}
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
