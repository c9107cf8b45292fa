// One connection of a PostgreSQL sink. Its settings last for one transaction, because a pooler may share the session.
import { Socket } from 'node:net';
import { type ConnectionOptions, checkServerIdentity } from 'node:tls';
import pg from 'pg';
import { connectAttempts } from '../../../../protocols/net/connect-attempts.ts';
import { readClientTlsFiles } from '../../../../protocols/net/tls-files.ts';
import type { PostgresHost, PostgresTarget, SinkOptions } from '../../../../protocols/port/index.ts';
import { describeFailure, type PooledConnection } from './connection-pool.ts';
import { type Rows, type Statement, StatementBatch } from './postgres-transaction.ts';

const KEEP_ALIVE_MS = 60_000;
/** Several hosts share this time, or the sink's timeout if that is shorter, so that a silent one leaves time for the next. */
const CONNECT_MS = 10_000;
const UNVERIFIED_TLS: ConnectionOptions = { rejectUnauthorized: false };
/** The message of pg. It does not explain why the unencrypted attempt failed. */
const NO_TLS = 'The server does not support SSL connections';
const NO_CHANNEL_BINDING = 'channel_binding=require, but the server does not offer SCRAM-SHA-256-PLUS';

export class PostgresConnection implements PooledConnection {
  readonly ready: Promise<void>;
  readonly #sink: SinkOptions;
  readonly #target: PostgresTarget;
  #client: pg.Client | undefined;
  #socket: Socket | undefined;
  #hasFailed = false;
  #isClosed = false;

  /** @param onChange called when the connection is established, and when it is lost */
  constructor(sink: SinkOptions, target: PostgresTarget, onChange: () => void) {
    this.#sink = sink;
    this.#target = target;
    this.ready = this.#open().then(async () => {
      await this.#nameSession();
      this.client.on('error', () => {
        this.#hasFailed = true;
        if (!this.#isClosed) onChange();
      });
      onChange();
    });
  }

  /** Requires {@link ready}. */
  get client(): pg.Client {
    return this.#client!;
  }

  get isOpen(): boolean {
    return !this.#hasFailed && this.#socket?.destroyed === false;
  }

  close(): void {
    this.#isClosed = true;
    this.#socket?.destroy();
  }

  /** Runs the statements with the sink's settings, and returns the rows of each. */
  async transact(statements: readonly Statement[], end: 'COMMIT' | 'ROLLBACK' = 'COMMIT'): Promise<Rows[]> {
    const start = [
      // Above read committed, waiting for another writer's cursor would end in a serialization failure.
      { text: 'BEGIN ISOLATION LEVEL READ COMMITTED' },
      // The server does not notice a dropped connection while it waits for a lock, so retries would pile up there.
      {
        text: "SELECT set_config('statement_timeout', $1, true), set_config('TimeZone', $2, true)",
        values: [String(this.#sink.timeoutMs), this.#target.timeZone],
      },
    ];
    // A rollback would not check deferred constraints.
    const finish = [
      ...(end === 'ROLLBACK' ? [{ text: 'SET CONSTRAINTS ALL IMMEDIATE' }] : []),
      { text: end },
    ];
    try {
      const results = await this.client.query(new StatementBatch([...start, ...statements, ...finish]))
        .results;
      return results.slice(start.length, -finish.length);
    } catch (error) {
      if (error instanceof pg.DatabaseError)
        await this.client.query('ROLLBACK').catch(() => this.#socket!.destroy());
      throw error;
    }
  }

  async #open(): Promise<void> {
    const hosts = [this.#target, ...this.#target.otherHosts];
    if (hosts.length === 1) return this.#connectTo(this.#target, this.#target.connectTimeoutMs);
    const timeoutMs =
      this.#target.connectTimeoutMs ?? Math.min(CONNECT_MS, this.#sink.timeoutMs) / hosts.length;
    const failures: string[] = [];
    for (const address of hosts) {
      try {
        await this.#connectTo(address, timeoutMs);
        const { rowCount } = await this.client.query(
          "SELECT WHERE current_setting('transaction_read_only')::boolean",
        );
        if (rowCount === 0) return;
        throw new Error('the database is read-only');
      } catch (error) {
        this.#socket?.destroy();
        failures.push(`${address.host}:${address.port}: ${describeFailure(error)}`);
      }
    }
    throw new Error(failures.join('; '));
  }

  /** A pooler reports a process ID of its own. It would pass the name on to other clients, even one given at startup. */
  async #nameSession(): Promise<void> {
    if (this.#target.applicationName !== undefined) return;
    const { processID } = this.client as unknown as { processID: number | null };
    await this.client.query("SELECT set_config('application_name', $1, false) WHERE pg_backend_pid() = $2", [
      `polylog sink ${this.#sink.name}`,
      processID,
    ]);
  }

  /** As in libpq, `prefer` and `allow` try the other transport if the server refuses the first. */
  async #connectTo(address: PostgresHost, timeoutMs: number | undefined): Promise<void> {
    const { tls, optionalTls } = this.#target;
    if (address.host.startsWith('/')) return this.#logIn(address, false, timeoutMs);
    if (tls !== undefined) return this.#logIn(address, tlsOptions(tls), timeoutMs);
    const prefersTls = optionalTls === 'prefer';
    try {
      await this.#logIn(address, prefersTls && UNVERIFIED_TLS, timeoutMs);
    } catch (first) {
      if (optionalTls === undefined || this.#socket!.bytesRead === 0) throw first;
      await this.#logIn(address, !prefersTls && UNVERIFIED_TLS, timeoutMs).catch((second: unknown) => {
        const reasons = [describeFailure(first), describeFailure(second)];
        throw reasons[0] === reasons[1] || reasons[0] === NO_TLS ? second : new Error(reasons.join('; '));
      });
    }
  }

  async #logIn(
    { host, port }: PostgresHost,
    ssl: ConnectionOptions | false,
    timeoutMs: number | undefined,
  ): Promise<void> {
    if (this.#isClosed) throw new Error('the connection was closed');
    const { database, user, password, channelBinding, applicationName, serverOptions } = this.#target;
    this.#socket?.destroy();
    const socket = new Socket();
    if (!host.startsWith('/')) {
      // pg passes only the host and the port.
      const target = { host, port, ...connectAttempts(timeoutMs ?? this.#sink.timeoutMs) };
      const connect = socket.connect.bind(socket);
      socket.connect = () => connect(target);
    }
    const client = new pg.Client({
      host,
      port,
      database,
      user,
      // A function keeps pg from sending PGPASSWORD or a line of ~/.pgpass to this server.
      password: () => password ?? Promise.reject(new Error('the server requires a password; set password')),
      ssl,
      enableChannelBinding: channelBinding !== 'disable' && ssl !== false,
      application_name: applicationName,
      options: serverOptions,
      connectionTimeoutMillis: timeoutMs,
      keepAlive: true,
      keepAliveInitialDelayMillis: KEEP_ALIVE_MS,
      stream: () => socket,
    });
    this.#socket = socket;
    this.#client = client;
    // The pending call reports the error.
    client.on('error', () => {});
    await (channelBinding === 'require'
      ? connectWithBinding(client, socket, ssl !== false)
      : client.connect());
  }
}

/** pg uses channel binding only if the server offers it. Any other login is ended here before a password is sent. */
function connectWithBinding(client: pg.Client, socket: Socket, isTls: boolean): Promise<void> {
  return new Promise((resolve, reject) => {
    const refuse = (): void => {
      reject(new Error(NO_CHANNEL_BINDING));
      client.connection.stream.destroy();
      socket.destroy();
    };
    let isBound = false;
    client.connection
      .on('authenticationCleartextPassword', refuse)
      .on('authenticationMD5Password', refuse)
      .on('authenticationSASL', ({ mechanisms }: { mechanisms: string[] }) => {
        if (!isTls || !mechanisms.includes('SCRAM-SHA-256-PLUS')) refuse();
      })
      // pg fails the connection if this message has a wrong signature.
      .on('authenticationSASLFinal', () => {
        isBound = true;
      });
    client.connect().then(() => (isBound ? resolve() : refuse()), reject);
  });
}

function tlsOptions(tls: NonNullable<PostgresTarget['tls']>): ConnectionOptions {
  return {
    ...readClientTlsFiles(tls),
    // pg overwrites `servername` with the host.
    checkServerIdentity: (host, certificate) => checkServerIdentity(tls.serverName ?? host, certificate),
  };
}
