// The pending password changes and the removed names.

import type { Page } from '../../admin/http/paging.ts';
import type { DeviceLogin } from '../../admin/security/device-logins.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount, formatTime } from '../format/numbers.ts';
import { link, withQuery } from '../state/route.ts';
import { Card, PageHeader, Stat } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';

const COUNTED_MAX = 100;
/** The hub sorts all logins for each request. */
const COUNT_POLL_MS = 30_000;

interface LoginList {
  label: string;
  note: string;
  empty: string;
  columns: Column<DeviceLogin>[];
}

const NAME: Column<DeviceLogin> = {
  title: 'Device',
  class: 'fill',
  cell: ({ name }) => (
    <a class="row-link" href={link('devices', { id: name })}>
      {name}
    </a>
  ),
};

const LOGIN_LISTS = {
  changing: {
    label: 'Password changes',
    note: 'These devices have not used their new password yet. After its deadline, the old one locks a device out.',
    empty: 'No pending changes',
    columns: [
      NAME,
      {
        title: 'Old password ends',
        class: 'device-time',
        cell: ({ oldPasswordUntilMs }) =>
          oldPasswordUntilMs === null ? 'No deadline' : formatTime(oldPasswordUntilMs),
      },
    ],
  },
  removed: {
    label: 'Removed',
    note: 'These names are locked out. To undo the removal of a device from devices.csv, run polylog devices readmit NAME --force. A device that was added in the dashboard needs a new password: run polylog devices unblock NAME, and add it again.',
    empty: 'No removed devices',
    columns: [
      NAME,
      { title: 'Removed', class: 'device-time', cell: ({ removedAtMs }) => formatTime(removedAtMs) },
    ],
  },
} satisfies Record<string, LoginList>;

type LoginState = keyof typeof LOGIN_LISTS;

/** Links to the list, unless that is empty. */
export function LoginCount({ state }: { state: LoginState }) {
  const url = withQuery('device-logins', { state, limit: COUNTED_MAX });
  const { data } = useApi<Page<DeviceLogin>>(url, COUNT_POLL_MS);
  if (!data?.items.length) return null;
  return (
    <a href={link('devices', { logins: state })}>
      <Stat
        label={LOGIN_LISTS[state].label}
        value={formatCount(data.items.length) + (data.next ? '+' : '')}
      />
    </a>
  );
}

export function DeviceLogins({ state }: { state: LoginState }) {
  const { label, note, empty, columns }: LoginList = LOGIN_LISTS[state];
  return (
    <>
      <PageHeader title="Devices" note={<a href={link('devices')}>← All devices</a>} />
      <Card title={label} actions={<SearchBox />}>
        <p class="muted">{note}</p>
        <PagedTable
          url={withQuery('device-logins', { state })}
          columns={columns}
          keyOf={({ name }) => name}
          empty={<Empty title={empty} />}
        />
      </Card>
    </>
  );
}
