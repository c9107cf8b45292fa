// Makes hubs in the test process yield at the same points on every machine.
import { NODE_LOOP, thread } from '../storage/base/scheduler.ts';
import { WorkScheduler } from '../storage/base/work-scheduler.ts';
import { countingClock } from './helpers/work-clock.ts';

thread.scheduler = new WorkScheduler({ ...NODE_LOOP, now: countingClock() });
