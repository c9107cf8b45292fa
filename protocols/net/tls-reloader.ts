// Keeps a listener's TLS acceptor in step with its certificate files.

import { stat } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import { systemTimeMs } from '../../storage/base/wall-time.ts';
import type { AuthorityExpiry, CaFileView, Clock, Logger, Timer, TlsOptions } from '../port/index.ts';
import { firstAuthorityExpiry } from './authority-expiry.ts';
import { caFileView, issuerFileOf } from './client-ca-file.ts';
import { TlsAcceptor } from './tls-acceptor.ts';
import { readTlsFiles, type TlsFiles } from './tls-files.ts';

/** Polling, unlike fs.watch, follows the symbolic links that certbot and Kubernetes replace. */
export const TLS_POLL_MS = 5000;
/** The session cache has room for about two sessions for each connection that the listener admits, within these bounds. */
const CACHE_BYTES_PER_CONNECTION = 1024;
const CACHE_BYTES_MIN = 4 * 1024 ** 2;
const CACHE_BYTES_MAX = 64 * 1024 ** 2;

export class TlsReloader {
  readonly #listener: string;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #onChecked: () => void;
  #options: TlsOptions | undefined;
  #acceptor: TlsAcceptor | undefined;
  #authority: AuthorityExpiry | undefined;
  #caFile: CaFileView | undefined;
  #timer: Timer | undefined;
  #fileVersions = '';
  #error: Error | undefined;
  #isCrlExpired = false;
  #cacheBytesMax = CACHE_BYTES_MIN;

  /** @param onChecked called after each look at the files, whether or not they have changed */
  constructor(listener: string, clock: Clock, log: Logger, onChecked: () => void) {
    this.#listener = listener;
    this.#clock = clock;
    this.#log = log;
    this.#onChecked = onChecked;
  }

  /** Undefined without TLS, or if no valid files have been read for the current options. */
  get acceptor(): TlsAcceptor | undefined {
    return this.#acceptor;
  }

  get authority(): AuthorityExpiry | undefined {
    return this.#acceptor && this.#authority;
  }

  get caFile(): CaFileView | undefined {
    return this.#acceptor && this.#caFile;
  }

  /** Set while the files are unreadable or invalid. */
  get error(): Error | undefined {
    return this.#options && this.#error;
  }

  /** Reads the files now and whenever they change. Returns the error if they are invalid. */
  configure(options: TlsOptions | undefined): Error | undefined {
    this.stop();
    // The old acceptor might admit clients that the new options exclude.
    if (!isDeepStrictEqual(options, this.#options)) this.#acceptor = undefined;
    this.#options = options;
    if (options === undefined) return undefined;
    this.#load(options);
    this.#finishCheck(options);
    return this.#error;
  }

  sizeSessionCache(connectionsMax: number): void {
    const bytes = connectionsMax * CACHE_BYTES_PER_CONNECTION;
    this.#cacheBytesMax = Math.min(Math.max(bytes, CACHE_BYTES_MIN), CACHE_BYTES_MAX);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #finishCheck(options: TlsOptions): void {
    const isCrlExpired =
      this.#acceptor !== undefined && this.#acceptor.files.crlExpiresAtMs <= systemTimeMs(this.#clock);
    if (isCrlExpired && !this.#isCrlExpired) this.#log.error('tls-crl-expired', { listener: this.#listener });
    this.#isCrlExpired = isCrlExpired;
    // OpenSSL consults the list only in a full handshake.
    if (isCrlExpired) this.#acceptor?.forgetSessions();
    else this.#acceptor?.expireSessions();
    this.#schedulePoll(options);
    this.#onChecked();
  }

  #schedulePoll(options: TlsOptions): void {
    const timer = this.#clock.setTimer(TLS_POLL_MS, async () => {
      const { cert, key, ca, crl } = options;
      const versions = (
        await Promise.all([cert, key, ca, crl, issuerFileOf(options)].map(fileVersion))
      ).join();
      if (this.#timer !== timer) return;
      if (versions !== this.#fileVersions || this.#error !== undefined) this.#load(options);
      this.#fileVersions = versions;
      this.#finishCheck(options);
    });
    this.#timer = timer;
  }

  #load(options: TlsOptions): void {
    const listener = this.#listener;
    const previous = this.#acceptor;
    try {
      const files = readTlsFiles(options);
      this.#error = undefined;
      this.#authority = firstAuthorityExpiry(options, files);
      this.#caFile = caFileView(options, files);
      const { pem, alternative } = previous?.files ?? {};
      if (isDeepStrictEqual([files.pem, files.alternative], [pem, alternative])) return;
      this.#acceptor = new TlsAcceptor(options, files, this.#clock, () => this.#cacheBytesMax);
      const fields = { listener, expires: new Date(files.expiresAtMs).toISOString() };
      if (previous !== undefined) this.#log.info('tls-certificate-reloaded', fields);
      if (previous !== undefined && hasLostKey(previous.files, files))
        this.#log.warn('tls-key-changed', { listener });
      if (files.expiresAtMs <= systemTimeMs(this.#clock)) this.#log.warn('tls-certificate-expired', fields);
    } catch (error) {
      const reason = (error as Error).message;
      if (reason !== this.#error?.message) this.#log.error('tls-certificate-refused', { listener, reason });
      this.#error = error as Error;
    }
  }
}

function hasLostKey(previous: TlsFiles, next: TlsFiles): boolean {
  const keysOf = ({ pem, alternative }: TlsFiles) => [pem.key, alternative?.key];
  return keysOf(previous).some((key) => key !== undefined && !keysOf(next).includes(key));
}

async function fileVersion(file: string | undefined): Promise<string> {
  const status = file === undefined ? undefined : await stat(file).catch(() => undefined);
  return status === undefined ? '' : `${status.ino}:${status.size}:${status.ctimeMs}`;
}
