// Turns a startup failure into a one-line message.

interface StartupProblem {
  readonly line: string;
  /** False for an internal error, which should be logged with its stack. */
  readonly isExpected: boolean;
}

const LISTEN_REASONS: Readonly<Record<string, string>> = {
  EADDRINUSE: 'address already in use (stop the other program or choose another port)',
  EADDRNOTAVAIL: 'address not available on this machine',
  EACCES: 'permission denied (ports below 1024 require privileges)',
  ENOTFOUND: 'host name not found',
  EAI_AGAIN: 'temporary failure in name resolution',
};

/** Codes of errors that the operator can fix. */
const EXPECTED_ERROR_CODES = new Set([
  'listen',
  'protocol',
  'topic-config',
  'declared-topic',
  'security-config',
  'cluster',
  'locked',
  'data-directory',
  'format',
  'disk-full',
  'io',
  'corrupt',
  'unsupported-platform',
]);

const HINTS: Readonly<Record<string, string>> = {
  // Only a corrupt MetaStore prevents startup. A corrupt log affects only its partition.
  corrupt: ': restore it from a backup or run `polylog log rebuild-meta` (see docs/operations/repair.md)',
  'disk-full':
    ': remove other files until `df` shows available space; ext4 keeps the last 5% for root. To prevent this, give the data its own partition, or run `tune2fs -m 0` (see docs/operations/storage.md#the-data-disk)',
};

export function startupProblem(error: unknown): StartupProblem {
  const { message, code, cause } = errorFields(error);
  const reason = code === 'listen' ? LISTEN_REASONS[errorFields(cause).code ?? ''] : undefined;
  const causeMessage = errorFields(cause).message;
  const text =
    reason !== undefined && message.endsWith(causeMessage)
      ? message.slice(0, message.length - causeMessage.length) + reason
      : message;
  return {
    line: `cannot start: ${text.replace(/\s*\n\s*/g, ' ')}${HINTS[code ?? ''] ?? ''}`,
    isExpected: code !== undefined && EXPECTED_ERROR_CODES.has(code),
  };
}

function errorFields(error: unknown): { message: string; code: string | undefined; cause: unknown } {
  if (!(error instanceof Error)) return { message: String(error), code: undefined, cause: undefined };
  const code = 'code' in error && typeof error.code === 'string' ? error.code : undefined;
  return { message: error.message, code, cause: error.cause };
}
