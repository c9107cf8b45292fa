// Targeted schedules, for interleavings that random histories rarely reach.
import { COORDINATOR_SCHEDULES } from './coordinators.ts';
import { RESPONSE_SCHEDULES } from './responses.ts';
import type { Schedule } from './steps.ts';

export const SCHEDULES: Readonly<Record<string, Schedule>> = {
  ...RESPONSE_SCHEDULES,
  ...COORDINATOR_SCHEDULES,
};
