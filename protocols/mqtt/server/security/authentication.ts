// The authentication state of one connection: login at CONNECT, re-authentication (section 4.12), expiry and revocation.
import { systemTimeMs } from '../../../../storage/base/wall-time.ts';
import type {
  AuthMechanism,
  Hub,
  ListenerSecurity,
  Login,
  LoginFailure,
  Origin,
  Principal,
  ScramExchange,
  ScramMechanism,
  Timer,
} from '../../../port/index.ts';
import { MqttError, notAuthorized, protocolError } from '../../errors.ts';
import { REASON } from '../../reason-codes.ts';
import { isAddedDevice } from '../../sessions/live/added-device.ts';
import { AUTH_REASON, type AuthPacket } from '../../wire/packets/auth.ts';
import { encodeAuth } from '../../wire/packets/cold-packets.ts';
import type { ConnectPacket } from '../../wire/packets/connect.ts';
import { isScram, selectMechanism } from './mechanism.ts';

/** Node's timers overflow after 24.8 days, so a distant expiry is approached in steps. */
const EXPIRY_STEP_MS_MAX = 24 * 60 * 60 * 1000;
/** More than any AUTH packet of the hub. V8 would box a client's unlimited size. */
const AUTH_BYTES_MAX = 2 ** 28;
const EMPTY = Buffer.alloc(0);

/** The security properties of a connection that are known before CONNECT. */
export interface TransportSecurity {
  /** The listener closes its connections when a reload makes these stricter. */
  readonly settings: ListenerSecurity;
  /** The name in a verified client certificate. */
  readonly certificateName?: string | undefined;
  readonly certificateSubject?: string | undefined;
  /** Set for a subscriber inside the process, which does not log in. */
  readonly localPrincipal?: Principal;
}

/** The connection as authentication uses it. */
export interface AuthChannel {
  readonly listener: string;
  readonly remoteAddress: string;
  sendAuth(packet: Buffer): void;
  /** Reads the next AUTH packet before CONNACK. Never settles if the connection closes first. */
  receiveAuth(): Promise<AuthPacket>;
  /** Extends the CONNECT deadline for a queued password check. */
  extendConnectDeadline(): void;
  /** The signal aborts when the connection ends. */
  beginVerification(): AbortSignal;
  /** From now on, changes of this user must reach the connection. Repeated calls name the same user. */
  onIdentified(user: string): void;
  discardWill(): void;
  fail(error: unknown): void;
}

export class Authentication {
  readonly #hub: Hub;
  readonly #channel: AuthChannel;
  readonly #transport: TransportSecurity;
  /** Undefined for an anonymous client. */
  #mechanism: AuthMechanism | undefined;
  /** The Authentication Method of CONNECT. */
  #method = '';
  #clientId = '';
  /** Set once the client has been allowed to use the client ID that it chose. */
  #claimant: Principal | undefined;
  #packetBytesMax = 0;
  #login: Login | undefined;
  #reauthentication: ScramExchange | 'verifying' | undefined;
  #expiry: Timer | undefined;
  #closed = false;

  constructor(hub: Hub, channel: AuthChannel, transport: TransportSecurity) {
    this.#hub = hub;
    this.#channel = channel;
    this.#transport = transport;
  }

  /** Undefined for an anonymous client. */
  get principal(): Principal | undefined {
    return this.#login?.principal ?? this.#transport.localPrincipal;
  }

  get mechanism(): string | undefined {
    return this.#login?.mechanism;
  }

  /** The client ID in CONNECT, which is empty if the server assigns one. */
  get clientId(): string {
    return this.#clientId;
  }

  get listenerHasAuth(): boolean {
    return (this.#transport.settings.auth?.length ?? 0) > 0;
  }

  /**
   * Selects the mechanism. Returns false for an anonymous client, which needs no {@link logIn}.
   * @throws MqttError if the listener accepts nothing that the client presented.
   */
  select(packet: ConnectPacket): boolean {
    const hasCertificate = this.#transport.certificateName !== undefined;
    const acceptsNameless = this.#hub.authenticator.acceptsNameless?.(this.#channel.listener) === true;
    this.#mechanism = selectMechanism(this.#transport.settings, packet, hasCertificate, acceptsNameless);
    this.#method = packet.authenticationMethod ?? '';
    this.#clientId = packet.clientId;
    this.#packetBytesMax = Math.min(packet.packetBytesMax, AUTH_BYTES_MAX);
    return this.#mechanism !== undefined;
  }

  /** Verifies the credentials. Resolves with the Authentication Data for CONNACK, if any, or rejects with MqttError. */
  async logIn({
    userName = '',
    password = EMPTY,
    authenticationData = EMPTY,
  }: ConnectPacket): Promise<Buffer | undefined> {
    const { authenticator } = this.#hub;
    const origin = this.#origin();
    const mechanism = this.#mechanism;
    if (isScram(mechanism)) return this.#exchange(this.#startScram(mechanism), authenticationData);
    if (mechanism === 'plain') {
      this.#channel.extendConnectDeadline();
      this.#setLogin(
        await authenticator.password(origin, userName, password, this.#channel.beginVerification()),
      );
    } else if (mechanism === 'jwt') {
      this.#setLogin(
        await authenticator.jwt(origin, password.toString('utf8'), this.#channel.beginVerification()),
      );
    } else if (mechanism === 'mtls') {
      this.#setLogin(
        authenticator.certificate(
          origin,
          this.#transport.certificateName ?? '',
          this.#transport.certificateSubject,
        ),
      );
    }
    return undefined;
  }

  #startScram(mechanism: ScramMechanism): ScramExchange {
    return this.#hub.authenticator.scram(this.#origin(), mechanism, this.#channel.beginVerification());
  }

  async #exchange(exchange: ScramExchange, message: Buffer): Promise<Buffer> {
    const step = await exchange.step(message);
    if (step.failed !== undefined) throw loginError(step);
    if (step.login !== undefined) {
      this.#setLogin(step.login);
      return step.reply;
    }
    this.#send(AUTH_REASON.CONTINUE, step.reply);
    const response = await this.#channel.receiveAuth();
    this.#checkAuth(response, AUTH_REASON.CONTINUE);
    return this.#exchange(exchange, response.data ?? EMPTY);
  }

  /** Handles AUTH from a connected client. Other packets keep flowing during the exchange (section 4.12.1). */
  reauthenticate(packet: AuthPacket): void {
    const mechanism = this.#mechanism;
    if (!isScram(mechanism)) {
      // DISCONNECT cannot carry 0x8C, Bad Authentication Method (section 3.14.2.1).
      throw new MqttError(
        'authentication',
        REASON.PROTOCOL_ERROR,
        'AUTH without an authentication method in CONNECT [MQTT-4.12.0-7]',
      );
    }
    const pending = this.#reauthentication;
    if (pending === 'verifying') throw protocolError('AUTH before the response to the previous AUTH');
    this.#checkAuth(packet, pending === undefined ? AUTH_REASON.RE_AUTHENTICATE : AUTH_REASON.CONTINUE);
    const exchange = pending ?? this.#startScram(mechanism);
    this.#reauthenticationStep(exchange, packet.data ?? EMPTY).catch((error: unknown) =>
      this.#channel.fail(error),
    );
  }

  async #reauthenticationStep(exchange: ScramExchange, message: Buffer): Promise<void> {
    this.#reauthentication = 'verifying';
    const step = await exchange.step(message);
    if (step.failed === 'busy') throw loginError(step);
    // A failure disconnects the client [MQTT-4.12.1-2]. DISCONNECT cannot carry 0x86 (Bad User Name or Password).
    if (step.failed !== undefined) throw notAuthorized('Re-authentication failed');
    if (step.login === undefined) {
      this.#reauthentication = exchange;
      this.#send(AUTH_REASON.CONTINUE, step.reply);
      return;
    }
    if (step.login.principal.name !== this.principal?.name || !step.login.isValid()) {
      throw notAuthorized('Re-authentication requires valid credentials of the same user');
    }
    this.#reauthentication = undefined;
    this.#setLogin(step.login);
    this.#send(AUTH_REASON.SUCCESS, step.reply);
    this.onAccepted();
  }

  /** Called when the client has been sent a successful CONNACK or AUTH. */
  onAccepted(): void {
    this.#login?.onAccepted?.();
  }

  /** Disconnects the client if its login has expired or has been revoked. */
  revalidate(): void {
    if (this.#login === undefined || this.#closed) return;
    if (systemTimeMs(this.#hub.clock) >= (this.#login.expiresAtMs ?? Number.POSITIVE_INFINITY))
      this.end('expired');
    else if (!this.#login.isValid()) this.end(this.#isDeviceWithPassword() ? 'password-changed' : 'revoked');
  }

  /** Under another client ID, the will could follow the status of the device's next connection. */
  #isDeviceWithPassword(): boolean {
    const hasPassword = this.#mechanism === 'plain' || isScram(this.#mechanism);
    return hasPassword && isAddedDevice(this.#hub, this.#clientId, this.#claimant);
  }

  /** @throws MqttError if a rule forbids the client ID. One that the server assigns needs no rule. */
  claimClientId(principal: Principal): void {
    if (!this.#hub.access.enforced || this.#clientId === '' || this.#transport.localPrincipal !== undefined)
      return;
    const denial = this.#clientIdDenial(principal);
    if (denial !== undefined) throw denial;
    this.#claimant = principal;
    this.#channel.onIdentified(principal.name);
  }

  /** Disconnects the client if a changed rule forbids its client ID. */
  revalidateClientId(): void {
    const denial = this.#claimant && !this.#closed ? this.#clientIdDenial(this.#claimant) : undefined;
    if (denial === undefined) return;
    // The will would be published under the forbidden ID.
    this.#channel.discardWill();
    this.#channel.fail(denial);
  }

  #clientIdDenial(principal: Principal): MqttError | undefined {
    const { access } = this.#hub;
    if (access.allowsClientId(principal, this.#clientId)) return undefined;
    access.denied(principal, 'write', 'client-id', this.#clientId);
    return notAuthorized('Not authorized to use this client ID');
  }

  /** Disconnects the client because its credentials are no longer valid. */
  end(cause: 'expired' | 'revoked' | 'password-changed'): void {
    // The will would be one more publish with the revoked credentials. A device's status depends on it, though.
    if (cause === 'revoked') this.#channel.discardWill();
    this.#channel.fail(
      notAuthorized(cause === 'expired' ? 'The credentials have expired' : 'Access has been revoked'),
    );
  }

  close(): void {
    this.#closed = true;
    this.#expiry?.cancel();
  }

  #setLogin(result: Login | LoginFailure): void {
    if (result.failed !== undefined) throw loginError(result);
    // The credentials may have been revoked during verification, when `revalidate` had no login to check yet.
    if (!result.isValid()) throw loginError({ failed: 'credentials' });
    this.#login = result;
    this.#channel.onIdentified(result.principal.name);
    this.#scheduleExpiry();
  }

  #scheduleExpiry(): void {
    this.#expiry?.cancel();
    const expiresAtMs = this.#login?.expiresAtMs;
    if (expiresAtMs === undefined || this.#closed) return;
    const { clock } = this.#hub;
    this.#expiry = clock.setTimer(
      Math.min(Math.max(expiresAtMs - systemTimeMs(clock), 0), EXPIRY_STEP_MS_MAX),
      () => {
        this.revalidate();
        this.#scheduleExpiry();
      },
    );
  }

  /** Validates the reason code and method of an AUTH packet [MQTT-4.12.0-3] [MQTT-4.12.0-5] [MQTT-4.12.1-1]. */
  #checkAuth({ reasonCode, method }: AuthPacket, expected: number): void {
    if (reasonCode !== expected) throw protocolError(`Expected AUTH reason code 0x${expected.toString(16)}`);
    if (method !== this.#method) throw protocolError('AUTH must use the authentication method of CONNECT');
  }

  #send(reasonCode: number, data: Buffer): void {
    if (this.#closed) return;
    const packet = encodeAuth(reasonCode, this.#method, data);
    if (packet.length > this.#packetBytesMax) {
      throw new MqttError(
        'too-large',
        REASON.PACKET_TOO_LARGE,
        "AUTH exceeds the client's Maximum Packet Size",
      );
    }
    this.#channel.sendAuth(packet);
  }

  #origin(): Origin {
    const { listener, remoteAddress } = this.#channel;
    return { listener, remoteAddress, clientId: this.#clientId, reportsAcceptance: true };
  }
}

function loginError({ failed }: LoginFailure): MqttError {
  return failed === 'busy'
    ? new MqttError(
        'authentication',
        REASON.SERVER_BUSY,
        'Too many login attempts, or the login service failed; try again later',
      )
    : new MqttError('authentication', REASON.BAD_USER_NAME_OR_PASSWORD, 'Invalid credentials');
}
