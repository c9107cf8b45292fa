// The check of the continuous backup.
import { TRIAL_NOTICE } from '../../../backup/outputs.ts';
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

export function* backup({ target }: CheckContext): Generator<Problem> {
  const status = target.continuousBackup?.status();
  if (status === undefined) return;
  const link = pageLink('overview');
  const reason = status.error ?? 'an upload is still in progress';
  if (status.isOverdue)
    yield error(
      'backup-overdue',
      `no restore point for ${Math.floor(status.ageMs! / 60_000)} minutes: ${reason}`,
      link,
    );
  else if (status.state === 'failing')
    yield warning('backup-failing', `the last backup attempt failed: ${reason}`, link);
  if (status.state === 'incomplete') yield error('backup-incomplete', reason, link);
  if (status.state === 'trial') yield warning('trial-hub', TRIAL_NOTICE, link);
  if (status.warning !== undefined) yield warning('backup-at-risk', status.warning, link);
}
