// Checks of the assignment of devices to customers, and of erasures.
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

export function* unconfirmedAssignments({ target: { hub } }: CheckContext): Generator<Problem> {
  if (hub.users.deviceLogins?.customers.isConfirmed === false)
    yield error(
      'assignments-unconfirmed',
      'customers see no device, because a restore may have undone assignments. Check "polylog devices logins", and run "polylog devices assign --confirm"',
      pageLink('devices'),
    );
}

export function* withheldReadings({ target: { erasures } }: CheckContext): Generator<Problem> {
  for (const name of erasures?.withheldDevices() ?? [])
    yield warning(
      'readings-withheld',
      `readings of ${name} are dated within its former customer's time, so they are withheld. List them with: polylog consume '$withheld/#'`,
      pageLink('devices', { id: name }),
    );
}

export function* stalledErasures({ target: { erasures } }: CheckContext): Generator<Problem> {
  const obstacle = erasures?.localStatus.obstacle;
  if (obstacle === undefined) return;
  const count = erasures!.names('pending').length;
  const devices = count === 1 ? '1 device' : `${count} devices`;
  yield warning('erasure-stalled', `the erasure of ${devices} waits: ${obstacle}`, pageLink('devices'));
}
