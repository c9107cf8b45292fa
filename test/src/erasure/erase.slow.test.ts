import { test } from 'vitest';
import { eraseOneDevice } from './one-device.ts';

test(
  'erases every kind of message of one device, and keeps all other records as they are',
  { timeout: 120_000 },
  () => eraseOneDevice('one node'),
);
