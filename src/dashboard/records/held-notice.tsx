import { useRole } from '../api/hooks.ts';
import { link } from '../state/route.ts';

export function HeldNotice() {
  const isViewer = useRole('viewer');
  return (
    <div class="notice warning" role="note">
      <p>
        An open transaction holds later records back.{' '}
        {isViewer && <a href={link('consumers', { tab: 'transactions' })}>Show open transactions</a>}
      </p>
    </div>
  );
}
