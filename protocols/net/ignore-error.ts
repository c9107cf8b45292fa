/** A socket destroys itself on error, but an `error` event without a handler would end the process. */
export function ignoreError(): void {}
