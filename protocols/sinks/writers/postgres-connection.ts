// One connection of a PostgreSQL sink.
import { Socket } from 'node:net';
import { type ConnectionOptions, checkServerIdentity } from 'node:tls';
import pg from 'pg';
import { readClientTlsFiles } from '../../net/tls-files.ts';
import type { PostgresTarget, SinkOptions } from '../../port/index.ts';
import type { PooledConnection } from './connection-pool.ts';

const KEEP_ALIVE_MS = 60_000;

export class PostgresConnection implements PooledConnection {
  readonly client: pg.Client;
  readonly ready: Promise<void>;
  readonly #socket = new Socket();
  #hasFailed = false;

  constructor({ name, timeoutMs }: SinkOptions, target: PostgresTarget) {
    const { host, port, database, user, password, tls } = target;
    this.client = new pg.Client({
      host,
      port,
      database,
      user,
      // A function keeps pg from sending PGPASSWORD or a line of ~/.pgpass to this server.
      password: () => password ?? Promise.reject(new Error('the server requires a password; set password')),
      ssl: tls === undefined ? false : tlsOptions(tls),
      enableChannelBinding: true,
      application_name: `polylog sink ${name}`,
      keepAlive: true,
      keepAliveInitialDelayMillis: KEEP_ALIVE_MS,
      stream: () => this.#socket,
    });
    this.client.on('error', () => {
      this.#hasFailed = true;
    });
    this.ready = this.#open(timeoutMs);
  }

  get isOpen(): boolean {
    return !this.#hasFailed && !this.#socket.destroyed;
  }

  close(): void {
    this.#socket.destroy();
  }

  async #open(timeoutMs: number): Promise<void> {
    await this.client.connect();
    // The server does not notice a dropped connection while it waits for a lock, so retries would pile up there.
    // Above read committed, waiting for another writer's cursor would end in a serialization failure.
    await this.client.query(
      `SET statement_timeout = ${timeoutMs}; SET TIME ZONE 'UTC'; SET default_transaction_isolation = 'read committed'`,
    );
  }
}

function tlsOptions(tls: NonNullable<PostgresTarget['tls']>): ConnectionOptions {
  return {
    ...readClientTlsFiles(tls),
    // pg overwrites `servername` with the host.
    checkServerIdentity: (host, certificate) => checkServerIdentity(tls.serverName ?? host, certificate),
  };
}
