// The only authorization policy. Because it allows everything, the configuration requires `anonymous = true` on
// listeners that are not bound to loopback.
import type { Access } from '../../protocols/port/index.ts';

export const ALLOW_ALL: Access = { allows: () => true };
