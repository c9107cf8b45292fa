// Chooses between the login form, the API reference and the screens.

import type { ComponentChildren } from 'preact';
import { useEffect, useErrorBoundary } from 'preact/hooks';
import type { HubInfo } from '../../admin/node/info.ts';
import { outage, session } from '../api/client.ts';
import { useApi, useRole, useUnavailableNodes } from '../api/hooks.ts';
import { ApiReference } from '../reference/api-reference.tsx';
import { Login, SessionEnd } from '../security/login.tsx';
import { link, useScreen } from '../state/route.ts';
import { useStore } from '../state/store.ts';
import { AbandonedChange } from '../ui/abandoned.tsx';
import { Failure, Loading } from '../ui/states.tsx';
import { OutageNotice } from './outage-notice.tsx';
import { useScreens } from './screens.ts';
import { useSessionWatch } from './session-watch.ts';
import { Sidebar } from './sidebar.tsx';

const REFERENCE = { id: 'docs', title: 'API reference', Screen: ApiReference };

export function App() {
  const current = useStore(session);
  const error = useSessionWatch();
  const isDown = useStore(outage) !== undefined;
  const wantsLogin = useScreen() === 'login';
  if (current === undefined)
    return <main>{isDown ? <OutageNotice /> : error ? <Failure error={error} /> : <Loading />}</main>;
  if (current.security && current.user === null && (!current.anonymous || wantsLogin)) return <Login />;
  return <Shell key={current.user} />;
}

function Shell() {
  const screens = useScreens();
  const requested = useScreen();
  const isViewer = useRole('viewer');
  const isDown = useStore(outage) !== undefined;
  const { id, title, Screen } = location.pathname.endsWith('/docs')
    ? REFERENCE
    : (screens.find((screen) => screen.id === requested) ?? screens[0]!);
  useEffect(() => {
    document.title = `${title} · Polylog`;
    scrollTo(0, 0);
  }, [title]);
  return (
    <div class="shell">
      <button type="button" class="button skip" onClick={() => document.querySelector('main')?.focus()}>
        Skip to content
      </button>
      <Sidebar current={id} />
      <main tabIndex={-1} class={isDown ? 'stale' : ''}>
        <OutageNotice />
        <AbandonedChange />
        <SessionEnd />
        {isViewer && <DemoNotice />}
        <UnavailableNodes />
        <Boundary key={id}>
          <Screen />
        </Boundary>
      </main>
    </div>
  );
}

function DemoNotice() {
  if (!useApi<HubInfo>('info', 0).data?.isDemo) return null;
  return (
    <div class="notice">
      <span>
        <strong>Demo.</strong> All devices and data are simulated, and are deleted when the hub stops.{' '}
        <a href={link('plots', { filter: 'plant/+/temp', field: 'celsius', from: '-24h' })}>
          Plot the last day
        </a>
      </span>
    </div>
  );
}

function UnavailableNodes() {
  const nodes = useUnavailableNodes();
  if (nodes.length === 0) return null;
  return (
    <div class="notice warning" role="alert">
      {nodes.length === 1 ? 'Node' : 'Nodes'} {nodes.join(', ')} did not respond, so this page may be
      incomplete.
    </div>
  );
}

function Boundary({ children }: { children: ComponentChildren }) {
  const [error, reset] = useErrorBoundary();
  return error ? <Failure error={error as Error} onRetry={reset} /> : children;
}
