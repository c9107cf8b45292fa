/** A response header. It is `false` if a change of users, tokens or rules is in effect, but not yet in the backup target. */
export const BACKED_UP_HEADER = 'polylog-backed-up';
