// Authentication and user administration.
import type { DeviceLogins, DeviceMarks } from './device-logins.ts';
import type { Principal, Role, SecurityError } from './security.ts';

export type ScramMechanism = 'scram-sha-256' | 'scram-sha-512';
export type AuthMechanism = ScramMechanism | 'plain' | 'jwt' | 'mtls';
export type Origin = Pick<Principal, 'listener' | 'remoteAddress' | 'clientId'> & {
  /** Set if the connection can still be refused after its login. See {@link Login.onAccepted}. */
  readonly reportsAcceptance?: true;
};

export interface Login {
  readonly failed?: undefined;
  readonly principal: Principal;
  readonly mechanism?: string;
  /** When the credential expires; the connection must re-authenticate or close by then. */
  readonly expiresAtMs: number | undefined;
  /** False once the credential has expired, or has been changed or deleted. */
  isValid(): boolean;
  /** For an origin that `reportsAcceptance`, only this call lets a device's new password end its old one. */
  readonly onAccepted?: () => void;
}

/** An unknown user and a wrong password are indistinguishable. `busy` means that the client should retry later. */
export interface LoginFailure {
  readonly failed: 'credentials' | 'busy';
}

/** The server side of one SCRAM exchange (RFC 5802). */
export interface ScramExchange {
  /** Takes the client's next message. The last step returns `login`. */
  step(
    message: Buffer,
  ): Promise<{ readonly failed?: undefined; readonly reply: Buffer; readonly login?: Login } | LoginFailure>;
}

/** Verifies credentials, with backoff, metrics and auditing. Never rejects. Front ends check the listener's `auth`. */
export interface Authenticator {
  /** @param signal aborts a queued verification when the client has disconnected */
  password(
    origin: Origin,
    user: string,
    password: Buffer,
    signal?: AbortSignal,
  ): Promise<Login | LoginFailure>;
  scram(origin: Origin, mechanism: ScramMechanism, signal?: AbortSignal): ScramExchange;
  jwt(origin: Origin, token: string, signal?: AbortSignal): Promise<Login | LoginFailure>;
  apiToken(origin: Origin, token: string): Promise<Login | LoginFailure>;
  /** `name` and `subject` come from a client certificate that the network layer has verified. */
  certificate(origin: Origin, name: string, subject?: string): Login | LoginFailure;
  /** The source of the last rejected login. A long client ID is truncated. */
  lastRejected?(): Pick<Origin, 'listener' | 'remoteAddress' | 'clientId'> | undefined;
  /** Whether `password` asks the login service about this listener's clients that give no user name. */
  acceptsNameless?(listener: string): boolean;
  /** The reason why a request to the login service failed, if one did in the last minute. */
  serviceFailure?(): string | undefined;
  /** Whether the last attempt to load the JWT keys failed. */
  hasJwksFailure?(): boolean;
  /**
   * Calls the listener when a login of these users, or of any user if they are undefined, may have been revoked.
   * Returns a function that unsubscribes.
   */
  onRevocation(listener: (users?: readonly string[]) => void): () => void;
}

export interface UserView {
  readonly name: string;
  readonly role: Role | undefined;
  readonly source: 'file' | 'runtime';
  readonly hasPassword: boolean;
  readonly scram: readonly { readonly mechanism: ScramMechanism; readonly iterations: number }[];
  readonly tokens: readonly TokenView[];
}

export interface TokenView {
  readonly id: string;
  readonly label: string;
  readonly createdAtMs: number;
  readonly expiresAtMs: number | undefined;
}

/** Changes to a user. An absent field is left unchanged, and a null field is removed. */
export interface UserChange {
  readonly role?: Role | null;
  readonly password?: string;
  /** An already hashed password, in Polylog's or Mosquitto's format. */
  readonly passwordHash?: string;
  readonly scram?: Partial<Record<ScramMechanism, SaltedPassword | null>>;
  /** Marks the user as a device. */
  readonly isDevice?: true;
}

/** A credential as AlterUserScramCredentials sends it. */
export interface SaltedPassword {
  readonly salt: Buffer;
  readonly iterations: number;
  readonly saltedPassword: Buffer;
}

export type UserDeletion = readonly [name: string, generation: number];

/**
 * Manages users. A change is stored and in effect when its promise resolves. `actor` is recorded in the audit log; the
 * caller must check its permissions.
 */
export interface UserAdmin {
  readonly count: number;
  readonly devices: DeviceMarks;
  /** Undefined while security is off. */
  readonly deviceLogins?: DeviceLogins;
  list(): readonly UserView[];
  get(name: string): UserView | undefined;
  /** Rises whenever a user of this name is deleted, from 0. Infinity while a deletion is being stored, and 0 once it is forgotten. */
  generationOf(name: string): number;
  /**
   * The generation to store with a principal: at least that of every earlier deletion of the name, even a forgotten one.
   * It also rises when other names are forgotten, so only `generationOf` tells whether state is revoked.
   */
  generationForNewState(name: string): number;
  /** Calls the listener after a generation has risen. Returns a function that unsubscribes. */
  onDeletion(listener: (users: readonly string[]) => void): () => void;
  deletions(): UserDeletion[];
  /** Whether the deletion is its name's latest, no user has that name, and this node holds no login from before it. */
  isSettled(deletion: UserDeletion): boolean;
  /** Forgets the deletions that are still settled. No stored principal may have one of their names. */
  forgetDeletions(deletions: readonly UserDeletion[]): Promise<SecurityError | undefined>;
  put(
    actor: Principal,
    name: string,
    change: UserChange,
    mode: 'create' | 'update' | 'upsert',
  ): Promise<UserView | SecurityError>;
  /** For an administrator. A mismatch does not count as a failed login. */
  matchesPassword(actor: Principal, name: string, password: string): Promise<boolean>;
  remove(actor: Principal, name: string): Promise<SecurityError | undefined>;
  /** Ends the connections, sessions and wills of a user without an entry: one of the login service, a JWT or a certificate. */
  removeExternal(actor: Principal, name: string): Promise<SecurityError | undefined>;
  /** The secret is returned once; only its hash is stored. */
  createToken(
    actor: Principal,
    user: string,
    options: Pick<TokenView, 'label' | 'expiresAtMs'>,
  ): Promise<(TokenView & { readonly token: string }) | SecurityError>;
  removeToken(actor: Principal, user: string, id: string): Promise<SecurityError | undefined>;
}
